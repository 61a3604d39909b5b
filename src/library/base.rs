//! Accounts, files, sockets, processes and TLS. These modules are re-exported at the crate root.

pub mod accounts {
    pub use segue_base::accounts::{gid, uid, user_name};
}

pub mod atomic_file {
    pub use segue_base::atomic_file::{
        read_json, read_json_or_log, remove, write, write_json, write_json_unsynced,
    };
}

pub mod boot_time {
    pub use segue_base::boot_time::{id, now};
}

pub mod log_throttle {
    pub use segue_base::log_throttle::{LogThrottle, PERIOD};
}

pub mod net {
    #[doc(hidden)]
    pub use segue_base::net::prepare;
    pub use segue_base::net::{
        Acceptor, Listeners, dial, dial_with, is_blocked, prepare_accepted, set_tcp_options, source_ip,
    };

    pub mod accept {
        pub use segue_base::net::accept::{Listener, Place, Places};
    }

    #[doc(hidden)]
    pub mod bounded {
        #[allow(deprecated, reason = "released names")]
        pub use segue_base::net::bounded::next;
    }

    #[doc(hidden)]
    pub mod files {
        pub use segue_base::net::files::{open, raise_limit};
    }

    pub mod inherit {
        pub use segue_base::net::inherit::{from_service_manager, receive, send};
    }

    pub mod listeners {
        pub use segue_base::net::listeners::Listeners;
    }

    pub mod orig_dst {
        pub use segue_base::net::orig_dst::original_destination;
    }

    #[doc(hidden)]
    pub mod original {
        pub use segue_base::net::original::original_destination;
    }

    pub mod pipes {
        #[doc(hidden)]
        #[allow(deprecated, reason = "released names")]
        pub use segue_base::net::pipes::{LentPipe, Pipes};
        pub use segue_base::net::pipes::{PIPE_BYTES, PIPE_FILES, PipePool, PooledPipe};
    }

    pub mod rlimit {
        pub use segue_base::net::rlimit::{open, raise_limit};
    }

    pub mod transparent {
        pub use segue_base::net::transparent::{
            bind, dial_as_other_host, dial_from, dial_marked, loopback, unspecified,
        };
        #[doc(hidden)]
        pub use segue_base::net::transparent::{dial_in_the_name_of, everywhere};
    }

    pub mod unix {
        pub use segue_base::net::unix::listen;
    }
}

pub mod process {
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use segue_base::process::run_noted;
    pub use segue_base::process::{
        CommandResult, Fault, Limit, OUTPUT_LINE_BYTES_MAX, OUTPUT_LINES_MAX, ProcessGroup, end_noted,
        remove_note, run, run_noted_with_fault, run_noted_within, within, write_note,
    };
}

pub mod tls {
    pub use segue_base::tls::{
        AuthClients, ClientFiles, Duplex, Files, Keys, KeysError, ReloadingKeys, Stream, TlsError,
        TlsOptions, Validity, begins_tls,
    };

    pub mod client {
        pub use segue_base::tls::client::ClientFiles;
    }

    #[doc(hidden)]
    pub mod current {
        #[allow(deprecated, reason = "released names")]
        pub use segue_base::tls::current::Current;
    }

    pub mod error {
        pub use segue_base::tls::error::TlsError;
    }

    pub mod handshake {
        pub use segue_base::tls::handshake::{accept, connect, connect_as};
    }

    pub mod keys {
        #[doc(hidden)]
        #[allow(deprecated, reason = "released names")]
        pub use segue_base::tls::keys::Settings;
        pub use segue_base::tls::keys::{AuthClients, Files, Keys, KeysError, TlsOptions};
    }

    pub mod names {
        pub use segue_base::tls::names::is_named;
    }

    pub mod reloading {
        pub use segue_base::tls::reloading::ReloadingKeys;
    }

    pub mod stream {
        #[doc(hidden)]
        #[allow(deprecated, reason = "released names")]
        pub use segue_base::tls::stream::Wire;
        pub use segue_base::tls::stream::{
            Duplex, RECORD_BYTES_MAX, ReadHalf, SharedTcp, Stream, Tls, Version, WriteHalf, poll_read_record,
        };
    }

    pub mod validity {
        pub use segue_base::tls::validity::Validity;
    }
}
