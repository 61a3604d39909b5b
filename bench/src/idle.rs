//! Measures the memory cost of idle connections.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use anyhow::Result;

use crate::{
    backend::{self, Service},
    goals::{Metric, Sample},
    proxy::{Proxy, Rival},
};

const WARM_LINKS: u64 = 100;

/// Measures the proxy's memory usage per idle connection. `proxy` must be freshly started, because memory retained from earlier
/// connections would hide the cost.
pub fn idle(proxy: &Proxy, links: u64) -> Result<Vec<Sample>> {
    if proxy.pid().is_none() {
        return Ok(Vec::new());
    }
    let open = |count: u64| -> Result<Vec<_>> {
        (0..count)
            .map(|_| {
                let mut stream = match proxy.rival {
                    Rival::Carrying => session(proxy.ports.redis)?,
                    _ => backend::connect(proxy.ports.tool, Service::Hold)?,
                };
                stream.read_exact(&mut [0])?;
                Ok(stream)
            })
            .collect()
    };
    let _warm = open(WARM_LINKS)?;
    let before_bytes = proxy.resident_bytes()?;
    let _links = open(links)?;
    let grown_bytes = proxy.resident_bytes()?.saturating_sub(before_bytes);
    Ok(vec![Sample(Metric::IdleLinkBytes, grown_bytes as f64 / links as f64)])
}

/// Opens a connection and sets up session state with `SELECT` and `CLIENT SETNAME`, as client libraries do.
fn session(port: u16) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.write_all(
        &redis::pipe().cmd("SELECT").arg(1).cmd("CLIENT").arg("SETNAME").arg("idle").get_packed_pipeline(),
    )?;
    Ok(stream)
}
