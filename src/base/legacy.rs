//! Deprecated aliases, kept for compatibility with earlier releases of the Rust API.

use std::time::Instant;

use crate::{
    log_throttle::LogThrottle,
    net::pipes::{PipePool, PooledPipe},
    tls::{Keys, TlsOptions},
};

#[doc(hidden)]
impl LogThrottle {
    #[deprecated = "use `allow`"]
    pub fn is_due(&self, kind: &str, now: Instant) -> Option<u64> {
        self.allow(kind, now)
    }
}

#[doc(hidden)]
impl PipePool {
    #[deprecated = "use `acquire`"]
    pub fn lend(&self) -> Option<PooledPipe<'_>> {
        self.acquire()
    }

    #[deprecated = "use `in_use`"]
    pub fn lent(&self) -> usize {
        self.in_use()
    }
}

#[doc(hidden)]
impl PooledPipe<'_> {
    #[deprecated = "use `buffered_bytes`"]
    pub const fn held_bytes(&self) -> usize {
        self.buffered_bytes()
    }
}

#[doc(hidden)]
impl Keys {
    #[deprecated = "use `options`"]
    pub const fn settings(&self) -> &TlsOptions {
        self.options()
    }
}

pub mod net {
    pub use crate::net::{orig_dst as original, rlimit as files, set_tcp_options as prepare};

    pub mod bounded {
        use std::{sync::Arc, time::Duration};

        use tokio::{
            net::{TcpListener, TcpStream},
            sync::{OwnedSemaphorePermit, Semaphore},
        };
        use tokio_util::sync::CancellationToken;

        const RETRY_PERIOD: Duration = Duration::from_millis(100);

        #[deprecated = "use `accept::Places`"]
        pub async fn next(
            listener: &TcpListener,
            places: &Arc<Semaphore>,
            stop: &CancellationToken,
            whose: &str,
        ) -> Option<(TcpStream, OwnedSemaphorePermit)> {
            let accept = async {
                let place = Arc::clone(places).acquire_owned().await.ok()?;
                loop {
                    match listener.accept().await {
                        Ok((stream, _)) => return Some((stream, place)),
                        Err(error) => tracing::warn!("cannot accept {whose} connection: {error}"),
                    }
                    tokio::time::sleep(RETRY_PERIOD).await;
                }
            };
            stop.run_until_cancelled(accept).await?
        }
    }
}

pub mod pipes {
    #[deprecated = "use `PipePool`"]
    pub type Pipes = super::PipePool;
    #[deprecated = "use `PooledPipe`"]
    pub type LentPipe<'a> = super::PooledPipe<'a>;
}

pub mod transparent {
    pub use crate::net::transparent::{dial_from as dial_in_the_name_of, unspecified as everywhere};
}

pub mod current {
    #[deprecated = "use `ReloadingKeys`"]
    pub type Current = crate::tls::ReloadingKeys;
}

pub mod keys {
    #[deprecated = "use `TlsOptions`"]
    pub type Settings = super::TlsOptions;
}

pub mod stream {
    #[deprecated = "use `SharedTcp`"]
    pub type Wire = crate::tls::stream::SharedTcp;
}

pub mod process {
    use std::{path::Path, time::Duration};

    use crate::process::{CommandResult, run_noted_with_fault};

    #[deprecated = "use `run_noted_with_fault`"]
    pub async fn run_noted(
        note: &Path,
        program: &str,
        arguments: &[String],
        time_max: Duration,
    ) -> CommandResult {
        run_noted_with_fault(note, program, arguments, time_max).await.0
    }
}
