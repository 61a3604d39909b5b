//! The public paths of commit `eda57d5`. This file passes by compiling.

#[allow(unused_imports, reason = "only the paths matter")]
#[rustfmt::skip]
const _: () = {
    { use segue::accounts::{gid, uid, user_name}; }
    { use segue::admin::{AdminBackend, BODY_BYTES_MAX, CONNECTIONS_MAX, CONNECTION_TIME_MAX, ChangeRefused,
        ChangeRefusedKind, HEADER_TIME_MAX, Listener, Routes, UpgradeUnavailable, serve}; }
    { use segue::agent::{Agent, AgentOptions}; }
    { use segue::agent::control::{NodeReport, Observer, ReceivedReport, Round, StoreReport, UpgradeControl, would_tick};
        }
    { use segue::agent::gates::{check_cluster, check_disk, check_keys, check_store, full_disk}; }
    { use segue::agent::loss_counter::{Count, LossCounter, LossCounters}; }
    { use segue::agent::metrics::{Metrics, UpgradeMetrics}; }
    { use segue::agent::preflight::{check_announced, check_hook, check_program}; }
    { use segue::agent::rehearsal::{last, read, save}; }
    { use segue::api::{AUDIT_SHOWN_MAX, AuditEntry, AuditStatus, CHANGES_KEPT_MAX, CertificateStatus, ConfigStatus,
        EndStatus, INHERIT, KnownRelease, LOSSES_KEPT_MAX, LimitStatus, LinkStatus, LossCount, LossStatus, LossesStatus,
        NodeStatus, PeerTranslation, PinStatus, REFUSALS_KEPT_MAX, RefusalStatus, ReleaseSource, SettingEnd, Status,
        TranslationAuditEntry, TranslationChange, TranslationStatus}; }
    { use segue::api::tap::{TapLine, TappedLoss, TappedMessage}; }
    { use segue::api::upgrade::{JOURNAL_SHOWN_MAX, JournalLine, MeshMemberStatus, MeshStatus, NodeProblem,
        NodeProgressStatus, NodeRole, PROBLEMS_MAX, PastTransactionStatus, PauseStatus, PendingStatus, PlanStatus,
        PlannedShard, PlannedStep, RehearsalStatus, StepState, StepStatus, TransactionStatus, UpgradeNode,
        UpgradeStatus}; }
    { use segue::atomic_file::{read_json, read_json_or_log, remove, write, write_json, write_json_unsynced}; }
    { use segue::boot_time::{id, now}; }
    { use segue::cli::{AdminAddress, AdminArgs, AuditArgs, CheckArgs, Cli, Command, ConfigArgs, ConvertArgs, Exit,
        Failure, LossChoice, LossesArgs, ModeChoice, RunArgs, SendLaterArgs, StatusArgs, Terminal, TranslateArgs,
        VerdictsArgs}; }
    { use segue::cli::audit::{run}; }
    { use segue::cli::check::{run}; }
    { use segue::cli::convert::{run}; }
    { use segue::cli::init::{InitArgs, run}; }
    { use segue::cli::intercept::{InstallArgs, InterceptArgs, InterceptCommand, RemoveArgs, ShowArgs, VerifyArgs, run};
        }
    { use segue::cli::leave::{LeaveArgs, run}; }
    { use segue::cli::live_check::{run}; }
    { use segue::cli::losses::{run}; }
    { use segue::cli::manual::{CompletionsArgs, ManArgs, complete, write}; }
    { use segue::cli::protocol::{CheckArgs, DecodeArgs, DiffArgs, ProtocolArgs, ProtocolCommand, ShowArgs, run}; }
    { use segue::cli::rehearse::{RehearseArgs, run}; }
    { use segue::cli::sample::{SAMPLES, Sample, SampleArgs, run, text}; }
    { use segue::cli::send_later::{run}; }
    { use segue::cli::status::{run}; }
    { use segue::cli::tap::{TapArgs, run}; }
    { use segue::cli::translate::{run}; }
    { use segue::cli::upgrade::{ActionArgs, LongActionArgs, RequestArgs, RollbackArgs, ShowArgs, StartArgs, UpgradeArgs,
        UpgradeCommand, WaitArgs, run}; }
    { use segue::cli::verdicts::{Row, rows, run}; }
    { use segue::config::{ADMIN_DEFAULT, Config, Credentials, FILE_BYTES_MAX, KnownProtocol, Limits, Link, LinkTarget,
        Log, LogFormat, METRICS_DEFAULT, Node, Peer, ReleaseSetting, STATE_FOLDER_DEFAULT, StateDir, Translation}; }
    { use segue::config::address::{ParseStoreAddressError, StoreAddress}; }
    { use segue::config::admin::{Admin, AdminClient}; }
    { use segue::config::etcd::{ENDPOINTS_MAX, Endpoint, Etcd, ParseEndpointError}; }
    { use segue::config::exec::{CommandsError, ExecCommands}; }
    { use segue::config::hook::{Hook, HookArg, Placeholder}; }
    { use segue::config::intercept::{Cidr, Direction, FailMode, INBOUND_LISTEN_PORT_DEFAULT, Intercept, InterceptMode,
        MARK_DEFAULT, OUTBOUND_LISTEN_PORT_DEFAULT, StoreProcess}; }
    { use segue::config::mesh::{MEMBERS_MAX, Mesh, MeshMember}; }
    { use segue::config::problem::{ConfigError, ConfigErrorKind, Problem}; }
    { use segue::config::secret::{PASSWORD_BYTES_MAX, Secret, hide}; }
    { use segue::config::strategy::{ATTEMPTS_MAX, BATCH_MAX, Finalize, MasterRestart, OnFailure, Order,
        UpgradeStrategy}; }
    { use segue::config::time::{TIME_EXPECTED, TIME_MAX, time}; }
    { use segue::config::upgrade::{DriverKind, Hooks, Upgrade}; }
    { use segue::consensus::{Consensus, ConsensusStatus, MemberStatus, ProposeError, RawReport, StateMachine}; }
    { use segue::consensus::etcd::{BACKEND, EtcdError, EtcdOptions, REPORT_BYTES_MAX, SMALL_MEMBERS_MAX,
        STATE_BYTES_MAX, fuzz_answer, start}; }
    { use segue::consensus::metrics::{Metrics, OUTCOMES, REFUSALS}; }
    { use segue::consensus::raft::{BODY_BYTES_MAX, ENTRY_BYTES_MAX, LibraryLog, LogStorageError, MeshError,
        REPORT_BYTES_MAX, RaftOptions, VOTERS_MAX, start}; }
    { use segue::intercept::apply::{InterceptError, install, release, remove}; }
    { use segue::intercept::guard::{RunLock, guard, is_running, start_guarded}; }
    { use segue::intercept::plan::{Action, Family, Match, Plan, Rule}; }
    { use segue::intercept::verify::{Outcome, Proof, verify}; }
    { use segue::intercept::watch::{Event, REPAIRED, Watch, change, wanted, withdraw}; }
    { use segue::log_throttle::{LogThrottle, PERIOD}; }
    { use segue::net::{Acceptor, dial, dial_with, prepare_accepted, set_tcp_options, source_ip}; }
    { use segue::net::accept::{Listener, Place, Places}; }
    { use segue::net::inherit::{from_service_manager, receive, send}; }
    { use segue::net::listeners::{Listeners}; }
    { use segue::net::orig_dst::{original_destination}; }
    { use segue::net::pipes::{PIPE_BYTES, PIPE_FILES, PipePool, PooledPipe}; }
    { use segue::net::rlimit::{open, raise_limit}; }
    { use segue::net::transparent::{bind, dial_as_other_host, dial_from, dial_marked, loopback, unspecified}; }
    { use segue::net::unix::{listen}; }
    { use segue::process::{CommandResult, OUTPUT_LINES_MAX, OUTPUT_LINE_BYTES_MAX, ProcessGroup, end_noted, remove_note,
        run, run_noted, write_note}; }
    { use segue::registry::{DescriptionError, StoreFamily, add_described, description, driver, family, is_described,
        nearest_releases, probe, protocol, protocols, unknown_release}; }
    { use segue::relay::{ChangeError, DataLosses, Relay, RelayContext, ReloadError, ReplicationLink, ReplicationStatus,
        StartError, Tap, TapFilter}; }
    { use segue::relay::stream_state::{FILES_MAX, FILE_BYTES_MAX, Journal, StreamStates, UNWRITTEN_BYTES_MAX,
        fuzz_file}; }
    { use segue::sidecar::{Notifier, Program, SetLogLevel, SidecarOptions, run}; }
    { use segue::stores::config_file::{read}; }
    { use segue::stores::directory::{DriverOptions, NodeDirectory, ResolvedRelease}; }
    { use segue::stores::driver::{ClusterDriver, ClusterLimits, ClusterNode, ConnectOptions, Demoted, Driver,
        DriverError, Manager, Moved, PROMOTED_TIME_MAX, Probe, RoleListener, ServerVersion, Shard, StoreDescription,
        StoreStatus, Survey, Switchover, SwitchoverControl}; }
    { use segue::stores::exec::{ExecDriver, ExecProbe, fuzz_answer}; }
    { use segue::stores::master_finder::{MasterFinder}; }
    { use segue::stores::no_driver::{NoDriver}; }
    { use segue::stores::redis::{RedisDriver, RedisProbe, fuzz_answer, same_address}; }
    { use segue::stores::redis::rehearsal::{Comparison, Dumped, IsExpected, KEYS_MAX, Key, Load, Position, Program,
        Reader, Sync, compare_unless, connect_blocking, expect_pauses, follow, load, missing_command, missing_grant,
        prepare_reference, program, protect, shut_down, sync, watch_load, written_keys}; }
    { use segue::tls::{begins_tls}; }
    { use segue::tls::client::{ClientFiles}; }
    { use segue::tls::error::{TlsError}; }
    { use segue::tls::handshake::{accept, connect, connect_as}; }
    { use segue::tls::keys::{AuthClients, Files, Keys, KeysError, TlsOptions}; }
    { use segue::tls::names::{is_named}; }
    { use segue::tls::reloading::{ReloadingKeys}; }
    { use segue::tls::stream::{Duplex, RECORD_BYTES_MAX, ReadHalf, SharedTcp, Stream, Tls, Version, WriteHalf,
        poll_read_record}; }
    { use segue::tls::validity::{Validity}; }
    { use segue::upgrade::forecast::{ForecastEvent, ForecastItem, ITEMS_MAX, forecast}; }
    { use segue::upgrade::format::{ETCD_LOG, FIRST, KEPT_COMMANDS, LEVEL_OFFSETS, MANAGERS, MASTER_RESTARTS, NEWEST,
        OBSERVE, PAUSES, RAN, ROLLBACK_ONLY, SAVED, SHARDS, SNAPSHOTS, TERMS, TOO_OLD_FOR_TERMS, own_version,
        split_version}; }
    { use segue::upgrade::order::{batches}; }
    { use segue::upgrade::plan::{Command, Event, Rejected}; }
    { use segue::upgrade::request::{FinalizeOverride, RequestError, StrategyOverride, UpgradeRequest, ValidatedRequest};
        }
    { use segue::upgrade::state::{CHANGES_MAX, COMMANDS_KEPT_MAX, Entry, EntryResponse, HISTORY_MAX, JOURNAL_BYTES_MAX,
        JOURNAL_LINES_MAX, JOURNAL_LINE_BYTES_MAX, JournalEntry, NodeRecord, PastTransaction, STEPS_MAX, State,
        StepTiming}; }
    { use segue::upgrade::status::{operator_commands, plan, status}; }
    { use segue::upgrade::steps::{Action, ActionId, Generation, Outcome, Step, Timestamp}; }
    { use segue::upgrade::topology::{NodeView, Role, SMALL_NODES_MAX, Topology, TopologyChanges}; }
    { use segue::upgrade::transaction::{NodeProgress, NodeState, Pause, PauseCause, Pending, Phase, SavedSnapshot,
        Transaction}; }
    { use segue_compare::{Comparer, Comparison, Cursor, DIFFERENCES_KEPT_MAX, Difference, Options, What, Which,
        compare_connected, show}; }
    { use segue_core::{Side}; }
    { use segue_core::buffer::{reserve_sparingly, shrink, take, used_bytes}; }
    { use segue_core::capabilities::{Capabilities, Capability, Fact, Module, Reply, Untold, includes}; }
    { use segue_core::change::{Change, LossKind, Part}; }
    { use segue_core::effect::{Answer, CommandNames, Content, Effect, Effects, End, Held, Note, PeerName, Question,
        RoleMessage, Shadowed, StreamKey}; }
    { use segue_core::fault::{Fault, FaultKind, Refusal}; }
    { use segue_core::limits::{Limits}; }
    { use segue_core::loss::{Grade, Loss, LossPolicy}; }
    { use segue_core::protocol::{Flow, Hints, Mode, PeerSettings, Protocol, SecondConnection, Session, StreamPosition,
        UnknownSetting}; }
    { use segue_core::release::{ParseReleaseError, Release, Verdict}; }
    { use segue_core::tap::{Excerpt, TappedMessage, TappedWord}; }
    { use segue_described::{Decoded, Decoder, Described, Diagnostic, Difference, KeySeed, Place, Remark, ShownChange,
        ShownMessage, Value, diff, fuzz, show}; }
    { use segue_passthrough::{Passthrough}; }
    { use segue_redis::{Redis, SharedModules, TargetStore}; }
    { use segue_redis::aof::{Ending, File, FileKind, Kept, Layout, Manifest, Rewriter, begins_commands, layout}; }
    { use segue_redis::capabilities::{CAPABILITIES, CLUSTER, DATABASES, Entry, MODULES, asked, causes, lacks_anything};
        }
    { use segue_redis::rdb::{Headers, Payload, Progress, Rewriter, TOKEN_BYTES_MAX, TYPE_MODULE_2, Target, is_built_in,
        is_bundled, reads, rewrite_function_payload, rewrite_payload}; }
    { use segue_redis::rdb::summary::{ANY, ROWS, Row}; }
    { use segue_redis::releases::{Pair, RELEASES, StoreKind, StoreVersion, is_known, level, older, payload_modules,
        payload_target, rdb_target, read_as, recognize, stand_in, verdict}; }
    { use segue_redis::releases::settings::{options, unknown_setting}; }
    { use segue_redis::releases::since::{Since, common, first, never, redis, redis_patch, valkey}; }
    { use segue_redis::rules::{Handling, Lost, MISSING_KEY, Rewriting, Rewritten, Rule, Rules, SCRIPTS, Source, Spec,
        applies, are_scripts_sent, is_changed_as_string, names, understands_all}; }
    { use segue_redis::rules::commands::{FUNCTIONS, all, find, rules}; }
    { use segue_redis::rules::databases::{DATABASE, number}; }
    { use segue_redis::rules::key_uses::{KeyUse, Use, begins_with_key, has_no_key, has_one_key, of}; }
    { use segue_redis::rules::names::{DISABLED, Names}; }
    { use segue_redis::rules::options::{CommandOption, Options, Place, find, of}; }
};
