//! `cargo run -p segue-bench --bin stores -- redis-8.0 redis-6.0`: fetches the specified servers, and prints the name, version and
//! binary path of each.

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use segue_lab::progress::Progress;
use segue_lab::stores::{self, StoreName};

/// Fetches real servers without installing them
#[derive(Parser)]
struct Arguments {
    /// Releases (redis-8.0) or exact versions (redis-8.0.2); without any, the whole catalogue
    stores: Vec<StoreName>,
}

fn main() -> ExitCode {
    match run(Arguments::parse().stores) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("stores: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(mut names: Vec<StoreName>) -> Result<()> {
    if names.is_empty() {
        names = stores::all_names();
    }
    let progress = Progress::new("stores");
    let stores = stores::fetch(&names, &progress);
    progress.finish();
    for (name, store) in names.iter().zip(stores?) {
        println!("{name} {} {}", store.version, store.server.display());
    }
    Ok(())
}
