//! The JSON types of the admin API.

pub use segue_api::{
    AUDIT_SHOWN_MAX, AuditEntry, AuditStatus, CHANGES_KEPT_MAX, CertificateStatus, ConfigStatus, EndStatus,
    INHERIT, KnownRelease, LOSSES_KEPT_MAX, LimitStatus, LinkStatus, LossCount, LossStatus, LossesStatus,
    NodeStatus, PeerTranslation, PinStatus, REFUSALS_KEPT_MAX, RefusalStatus, ReleaseSource, SettingEnd,
    Status, TranslationAuditEntry, TranslationChange, TranslationStatus,
};

pub mod agreement {
    pub use segue_api::agreement::{ConsensusStatus, MemberStatus, StateMachine};
}

pub mod code {
    pub use segue_api::code::{Code, Codes};
}

pub mod report {
    pub use segue_api::report::{Event, EventKind, NodeRecord, OperatorCommand, Report, StepRecord, Tally};
}

pub mod strategy {
    pub use segue_api::strategy::{
        ATTEMPTS_MAX, BATCH_MAX, Finalize, MasterRestart, OnFailure, Order, UpgradeStrategy,
    };
}

pub mod tap {
    pub use segue_api::tap::{TapLine, TappedLoss, TappedMessage};
}

pub mod upgrade {
    pub use segue_api::upgrade::{
        JOURNAL_SHOWN_MAX, JournalLine, LinkState, MeshMemberStatus, MeshStatus, NodeProblem,
        NodeProgressStatus, NodeRole, PROBLEMS_MAX, PastTransactionStatus, PauseStatus, PendingStatus,
        PlanStatus, PlannedShard, PlannedStep, RehearsalStatus, Replication, StepState, StepStatus,
        TransactionStatus, UpgradeNode, UpgradeStatus,
    };
}
