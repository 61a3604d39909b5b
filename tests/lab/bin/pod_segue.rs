//! The `segue` binary for the container image used in the Kubernetes tests.

fn main() -> std::process::ExitCode {
    segue::main()
}
