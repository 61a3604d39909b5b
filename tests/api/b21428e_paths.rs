//! The public paths of commit `b21428e`. This file passes by compiling.

#[allow(unused_imports, reason = "only the paths matter")]
#[rustfmt::skip]
const _: () = {
    { use segue::admin::{BODY_BYTES_MAX, CONNECTIONS_MAX, CONNECTION_TIME_MAX, ChangeRefused, ChangeRefusedKind,
        HEADER_TIME_MAX, NoDesk, Routes, Sidecar, UpgradeMetrics, serve}; }
    { use segue::cli::{AdminArgs, Cli, Command, ConfigArgs, ConvertArgs, Exit, Failure, LossChoice, LossesArgs, RunArgs,
        StatusArgs, Terminal, TranslateArgs, VerdictsArgs}; }
    { use segue::cli::check::{run}; }
    { use segue::cli::convert::{run}; }
    { use segue::cli::intercept::{InterceptArgs, InterceptCommand, RemoveArgs, run}; }
    { use segue::cli::losses::{run}; }
    { use segue::cli::status::{run}; }
    { use segue::cli::translate::{run}; }
    { use segue::cli::upgrade::{ActArgs, RollbackArgs, ShowArgs, UpgradeArgs, UpgradeCommand, WishArgs, run}; }
    { use segue::cli::verdicts::{Row, rows, run}; }
    { use segue::cluster::{Agreement, Machine, MemberStanding, NotAgreed, Standing, Word}; }
    { use segue::cluster::etcd::{EtcdError, STATE_BYTES_MAX, Settings, WORD_BYTES_MAX, start}; }
    { use segue::cluster::raft::{BODY_BYTES_MAX, ENTRY_BYTES_MAX, MeshError, Settings, StoreError, VOTERS_MAX,
        WORD_BYTES_MAX, start}; }
    { use segue::cluster::raft::metrics::{Metrics, OUTCOMES, REFUSALS}; }
    { use segue::config::{ADMIN_DEFAULT, Config, Credentials, FILE_BYTES_MAX, KnownProtocol, Limits, Link, LinkTarget,
        Log, LogFormat, METRICS_DEFAULT, Node, Peer, ReleaseSetting, STATE_FOLDER_DEFAULT, State, Translation}; }
    { use segue::config::address::{ParseStoreAddressError, StoreAddress}; }
    { use segue::config::etcd::{ENDPOINTS_MAX, Endpoint, Etcd, ParseEndpointError}; }
    { use segue::config::exec::{Commands, CommandsError}; }
    { use segue::config::hook::{Hook, Placeholder, Word}; }
    { use segue::config::intercept::{Cidr, INBOUND_LISTEN_PORT_DEFAULT, Intercept, InterceptMode, MARK_DEFAULT,
        OUTBOUND_LISTEN_PORT_DEFAULT, OnFailure, StoreProcess}; }
    { use segue::config::mesh::{MEMBERS_MAX, Mesh, MeshMember}; }
    { use segue::config::problem::{ConfigError, Problem, Why}; }
    { use segue::config::rules::{ATTEMPTS_MAX, BATCH_MAX, Finalize, OnFailure, Order, Rules}; }
    { use segue::config::secret::{PASSWORD_BYTES_MAX, Secret}; }
    { use segue::config::time::{TIME_EXPECTED, time}; }
    { use segue::config::upgrade::{DriverKind, Hooks, Upgrade}; }
    { use segue::durable::{read_json, remove, write, write_json}; }
    { use segue::hands::{Hands, Metrics, Settings}; }
    { use segue::hands::hooks::{OUTPUT_LINES_MAX, OUTPUT_LINE_BYTES_MAX, Ran, run}; }
    { use segue::hands::losses::{Count, Losses}; }
    { use segue::intercept::apply::{InterceptError, install, remove}; }
    { use segue::intercept::guard::{Running, guard, is_running, watched}; }
    { use segue::intercept::plan::{Action, Family, Plan, Rule, When}; }
    { use segue::intercept::verify::{Outcome, Proof, verify}; }
    { use segue::losses::{COUNTS_MAX, LossReport, OTHER, WHAT_BYTES_MAX}; }
    { use segue::net::bounded::{next}; }
    { use segue::net::{dial, dial_with, prepare, prepare_accepted}; }
    { use segue::net::files::{open, raise_limit}; }
    { use segue::net::inherit::{from_service_manager, receive, send}; }
    { use segue::net::listeners::{Listeners}; }
    { use segue::net::original::{original_destination}; }
    { use segue::net::pipes::{LentPipe, PIPE_BYTES, PIPE_FILES, Pipes}; }
    { use segue::net::transparent::{bind, dial_in_the_name_of, dial_marked, everywhere, loopback}; }
    { use segue::peers::{Known, Peers}; }
    { use segue::registry::{protocol, protocols}; }
    { use segue::relay::{ChangeError, Glance, Relay, ReloadError, Replication, Shared, StartError}; }
    { use segue::seldom::{PERIOD, Seldom}; }
    { use segue::sidecar::{Notifier, Program, SetLogLevel, Start, run}; }
    { use segue::status::{CHANGES_KEPT_MAX, ConfigStatus, EndStatus, KnownRelease, LOSSES_KEPT_MAX, Learned,
        LimitStatus, LinkStatus, LossCount, LossStatus, LossesStatus, NodeStatus, REFUSALS_KEPT_MAX, RefusalStatus,
        SpokenStatus, Status, TranslationChange, TranslationChanged, TranslationStatus}; }
    { use segue::status::upgrade::{JOURNAL_SHOWN_MAX, JournalLine, MeshMember, MeshStatus, NodePart, NodeRole,
        PauseStatus, PendingStatus, PlanStatus, PlannedStep, StepState, StepStatus, TransactionEnded, TransactionStatus,
        UpgradeNode, UpgradeStatus}; }
    { use segue::stores::driver::{Demoted, Driver, DriverError, Seen, StillWanted, Switch}; }
    { use segue::stores::exec::{ExecDriver}; }
    { use segue::stores::redis::{Failed, Identity, ProbeError, RedisDriver, Way, probe}; }
    { use segue::streams::{FILES_MAX, FILE_BYTES_MAX, Journal, Streams, UNWRITTEN_BYTES_MAX}; }
    { use segue::tls::{begins_tls}; }
    { use segue::tls::client::{ClientFiles}; }
    { use segue::tls::current::{Current}; }
    { use segue::tls::error::{TlsError}; }
    { use segue::tls::handshake::{accept, connect, connect_as}; }
    { use segue::tls::keys::{AuthClients, Files, Keys, KeysError, Settings}; }
    { use segue::tls::names::{is_named}; }
    { use segue::tls::stream::{Duplex, RECORD_BYTES_MAX, ReadHalf, Stream, Tls, Version, Wire, WriteHalf,
        poll_read_record}; }
    { use segue::tls::validity::{Validity}; }
    { use segue::upgrade::action::{Action, ActionId, Do, Gate, Generation, Moment, Outcome}; }
    { use segue::upgrade::ahead::{AHEAD_MAX, Ahead, What, ahead}; }
    { use segue::upgrade::desk::{UpgradeDesk}; }
    { use segue::upgrade::fleet::{Fleet, Member, Role}; }
    { use segue::upgrade::order::{batches}; }
    { use segue::upgrade::plan::{Command, Event, Rejected, step_labels}; }
    { use segue::upgrade::state::{Answer, CHANGES_MAX, Ended, Entry, HISTORY_MAX, JOURNAL_BYTES_MAX, JOURNAL_LINES_MAX,
        JOURNAL_LINE_BYTES_MAX, Line, Registered, STEPS_MAX, State, Step}; }
    { use segue::upgrade::transaction::{Cause, Course, Node, Pause, Pending, Phase, Transaction}; }
    { use segue::upgrade::view::{plan, status}; }
    { use segue::upgrade::wish::{FinalizeWish, Fit, RulesWish, Unfit, Wish}; }
    { use segue_passthrough::{Passthrough}; }
    { use segue_redis::{Redis}; }
    { use segue_redis::aof::{Ending, File, FileKind, Kept, Layout, Manifest, Rewriter, layout}; }
    { use segue_redis::rdb::{Headers, Payload, Progress, Rewriter, TOKEN_BYTES_MAX, TYPE_MODULE_2, Target, reads,
        rewrite_function_payload, rewrite_payload}; }
    { use segue_redis::rdb::table::{ANY, ROWS, Row}; }
    { use segue_redis::releases::{Level, Line, Pair, RELEASES, older, rdb_target, recognize, verdict}; }
    { use segue_redis::releases::since::{Since, common, first, never, redis, redis_patch, valkey}; }
    { use segue_redis::rules::{Handling, Lost, Rewriting, Rewritten, Rule, Rules, Source, understands_all}; }
    { use segue_redis::rules::commands::{ARRAYS, COMMANDS, FIELD_TTLS, FUNCTIONS, GEO_STORE_DELETES, HSETEX, LMOVEM,
        MSETEX, NEVER_SENT, VECTOR_SETS, XDELEX, XNACK}; }
    { use segue_redis::rules::options::{GEOSEARCHSTORE, HSETEX_OPTIONS, MSETEX_OPTIONS, NEVER_SENT, OPTIONS, Options,
        Place, SET, Word, XADD, XTRIM, of}; }
    { use segue_redis::rules::table::{RULES}; }
    { use segue_wire::{Side}; }
    { use segue_wire::change::{Change, LossKind, Part}; }
    { use segue_wire::effect::{Answer, Effect, Effects, End, Note, PeerName, Question, StreamKey}; }
    { use segue_wire::fault::{Fault, FaultKind, Refusal}; }
    { use segue_wire::limits::{Limits}; }
    { use segue_wire::loss::{Grade, Loss, LossPolicy}; }
    { use segue_wire::protocol::{Flow, Hints, Mode, Protocol, SecondConnection, Session}; }
    { use segue_wire::release::{ParseReleaseError, Release, Verdict}; }
};
