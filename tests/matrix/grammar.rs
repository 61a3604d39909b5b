//! Checks the translator's examples of commands against real servers. Its own tests append unknown options to the same examples.

use anyhow::{Result, ensure};
use segue_lab::{
    server::{Options, Server},
    stores::{self, Family, Store},
};

const EXAMPLES: &str = include_str!("../../translators/redis/tests/golden/commands.txt");
/// Creates the keys without which some examples would fail before their arguments are parsed.
const SET_UP: [&str; 5] =
    ["FLUSHALL", "PFADD hll e", "RPUSH list a", "XADD stream 1-1 f v", "XGROUP CREATE stream g 0"];
/// Commands whose examples would change the state of the connection, or get no reply.
const NOT_SENT: [&str; 2] = ["MULTI", "REPLCONF"];

/// Runs a command on a server with known data, and returns its error if it has one.
fn error_of(server: &Server, text: &str) -> Result<Option<String>> {
    let mut client = server.client()?;
    let mut run = |text: &str| redis::Cmd::new().arg(text.split(' ').collect::<Vec<_>>()).exec(&mut client);
    SET_UP.into_iter().try_for_each(&mut run)?;
    Ok(run(text).err().map(|error| error.to_string()))
}

/// Wherever the translator lets further arguments pass, the servers take them, and wherever it reports a loss, they don't.
#[test]
fn servers_reject_exactly_the_arguments_that_are_losses() -> Result<()> {
    let (mut wrong, mut compared) = (Vec::new(), 0);
    for newest in [Family::Redis, Family::Valkey].map(stores::newest) {
        let server = Server::start(&Store::want(&newest.to_string())?, Options::new())?;
        for line in EXAMPLES.lines().filter(|line| !line.starts_with('#')) {
            let open =
                line.rsplit_once(" +").and_then(|(text, size)| Some((text, size.parse::<usize>().ok()?)));
            let text = open.map_or(line, |(text, _)| text);
            // Some examples are for other releases, or need more than a few keys.
            if NOT_SENT.iter().any(|name| text.starts_with(name)) || error_of(&server, text)?.is_some() {
                continue;
            }
            compared += 1;
            for (option, arguments) in [("SOON", 1_usize), ("SOON LATER", 2)] {
                let passes = open.is_some_and(|(_, size)| arguments.is_multiple_of(size));
                let error = error_of(&server, &format!("{text} {option}"))?;
                if passes != error.is_none() {
                    wrong.push(format!("{newest}: {text} {option}: {error:?}"));
                }
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    ensure!(compared > 200, "only {compared} examples ran");
    Ok(())
}
