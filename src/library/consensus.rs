//! Consensus among the sidecars, using Raft or etcd.

pub use segue_consensus::{Consensus, ConsensusStatus, MemberStatus, ProposeError, RawReport, StateMachine};

pub mod etcd {
    pub use segue_consensus::etcd::{
        BACKEND, EtcdError, EtcdOptions, REPORT_BYTES_MAX, SMALL_MEMBERS_MAX, STATE_BYTES_MAX, fuzz_answer,
        start,
    };
}

pub mod metrics {
    pub use segue_consensus::metrics::{Metrics, OUTCOMES, REFUSALS};
}

pub mod raft {
    pub use segue_consensus::raft::{
        BODY_BYTES_MAX, ENTRY_BYTES_MAX, LibraryLog, LogStorageError, MeshError, Metrics, REPORT_BYTES_MAX,
        RaftOptions, VOTERS_MAX, start,
    };
}
