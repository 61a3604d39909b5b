//! The `segue` command, for the image that the Kubernetes tests run.

fn main() -> std::process::ExitCode {
    segue::main()
}
