//! Queries a server about its cluster and host, so that a sidecar config can be generated for it.

use std::{collections::HashMap, path::PathBuf};

use redis::{RedisResult, Value, from_redis_value};
use segue_config::StoreAddress;
use segue_core::Module;
use segue_store::driver::{ConnectOptions, StoreDescription};

use super::replicas;
use crate::{
    cluster::View,
    connection::{Connection, StoreError},
    sentinels,
};

/// Queries a server's version, role, peers, ports, modules and paths. Only `INFO` is required, since the other commands may be
/// denied or renamed.
pub async fn describe(options: &ConnectOptions) -> Result<StoreDescription, StoreError> {
    let mut store = Connection::open(options).await?;
    let info = store.info().await?;
    let has_shards = info.is_of_cluster();
    let mut questions = redis::pipe();
    questions.ignore_errors().cmd("MODULE").arg("LIST");
    // Releases before 7.0 accept a single name in a command.
    for name in
        ["dir", "cluster-port", "tls-port", if has_shards { "tls-cluster" } else { "tls-replication" }]
    {
        questions.cmd("CONFIG").arg(&["GET", name]);
    }
    let answers: Vec<RedisResult<Value>> = store.ask_all(&questions).await?;
    let [modules, dir, bus_port, tls_port, tls] =
        <[_; 5]>::try_from(answers).unwrap_or_else(|_| std::array::from_fn(|_| Ok(Value::Nil)));
    let uses_tls = setting(tls).map(|answer| answer == "yes");
    let plain_port = info.get("tcp_port").map(str::to_owned);
    let port = if uses_tls == Some(true) { setting(tls_port) } else { plain_port };
    let neighbours = if has_shards {
        let nodes: String = store.ask(redis::cmd("CLUSTER").arg("NODES")).await?;
        View::parse(&nodes).nodes.into_iter().filter_map(|node| node.address).collect()
    } else {
        let listed = replicas::list(&mut store, &info, replicas::may_be_failing(&info)).await?;
        let addresses =
            listed.iter().filter_map(|(ip, port)| StoreAddress::from_parts(ip, &port.to_string()));
        info.follows().into_iter().chain(addresses).collect()
    };
    Ok(StoreDescription {
        version: info.version().ok_or(StoreError::Unnamed)?,
        run_id: info.get("run_id").unwrap_or_default().to_owned(),
        is_master: info.is_master(),
        has_shards,
        neighbours,
        port: port.and_then(|port| port.parse().ok()),
        // 0 stands for the usual distance from the server's port.
        bus_port: setting(bus_port).and_then(|port| port.parse().ok()).filter(|port| *port != 0),
        uses_tls,
        sentinels: sentinels::count(&mut store).await.unwrap_or_default(),
        modules: module_names(modules),
        program: path(info.get("executable")),
        config_file: path(info.get("config_file")),
        data_dir: path(setting(dir).as_deref()),
    })
}

/// Converts a path reported by the server, treating an empty string as `None`.
fn path(text: Option<&str>) -> Option<PathBuf> {
    text.filter(|text| !text.is_empty()).map(PathBuf::from)
}

/// Extracts the value from a single-name `CONFIG GET` reply. Returns `None` if the command failed or the setting doesn't exist.
fn setting(answer: RedisResult<Value>) -> Option<String> {
    let settings: HashMap<String, String> = from_redis_value(answer.ok()?).ok()?;
    settings.into_values().next()
}

fn module_names(answer: RedisResult<Value>) -> Vec<String> {
    let modules: Vec<HashMap<String, Value>> =
        answer.ok().and_then(|answer| from_redis_value(answer).ok()).unwrap_or_default();
    modules.into_iter().filter_map(module).map(|module| module.name).collect()
}

/// Parses one entry of a `MODULE LIST` reply.
fn module(mut fields: HashMap<String, Value>) -> Option<Module> {
    let name = from_redis_value(fields.remove("name")?).ok()?;
    Some(Module { name, version: from_redis_value(fields.remove("ver")?).ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_that_a_store_refuses_are_left_out() {
        let refused = || Err((redis::ErrorKind::Client, "NOPERM").into());
        assert_eq!(module_names(refused()), Vec::<String>::new());
        assert_eq!(setting(refused()), None);
        assert_eq!((path(None), path(Some(""))), (None, None));
        let text = |text: &str| Value::BulkString(text.into());
        assert_eq!(setting(Ok(Value::Array(vec![text("dir"), text("/data")]))), Some("/data".to_owned()));
        let module = Value::Array(vec![text("name"), text("bf"), text("ver"), Value::Int(20_802)]);
        assert_eq!(module_names(Ok(Value::Array(vec![module]))), ["bf"]);
    }
}
