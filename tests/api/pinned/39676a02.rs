//! The Rust API of commit 39676a02, written by `cargo api pin`. Never edit this file.

#![allow(warnings, clippy::all, clippy::restriction)]

use std::marker::PhantomData as Is;

macro_rules! pin { ($($item:item)*) => { const _: () = { $($item)* }; }; }
// Two statements, because an expected type would let the reference be coerced.
macro_rules! is { ($value:expr, $expected:ty) => { let found = type_of($value); let _: Is<$expected> = found; }; }
fn type_of<T>(_: &T) -> Is<T> { Is }

pin! { use segue::accounts as _; }
pin! { use segue::accounts::gid as _; }
pin! { fn f(a0: &str) -> std::result::Result<u32, std::string::String> { segue::accounts::gid(a0) } }
pin! { use segue::accounts::uid as _; }
pin! { fn f(a0: &str) -> std::result::Result<u32, std::string::String> { segue::accounts::uid(a0) } }
pin! { use segue::accounts::user_name as _; }
pin! { fn f(a0: u32) -> std::string::String { segue::accounts::user_name(a0) } }
pin! { use segue::admin as _; }
pin! { use segue::admin::AdminBackend as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync + 'static where Other: segue::admin::AdminBackend { x } }
pin! { fn f(x: &dyn segue::admin::AdminBackend) {  } }
pin! { struct Own<T>(T); impl<Other> segue::admin::AdminBackend for Own<Other> where Other: segue::admin::AdminBackend, Self: std::marker::Send + std::marker::Sync + 'static { fn status(self: &Self) -> segue::api::Status { loop {} } fn losses(self: &Self) -> segue::api::LossesStatus { loop {} } fn translation(self: &Self) -> segue::api::TranslationStatus { loop {} } fn tap(self: &Self, _: segue::relay::TapFilter, _: bool) -> std::result::Result<segue::relay::Tap, std::string::String> { loop {} } fn set_translation(self: &Self, _: segue::api::TranslationChange) -> std::result::Result<segue::api::TranslationStatus, segue::admin::ChangeRefused> { loop {} } fn translation_changes(self: &Self) -> std::io::Result<(std::vec::Vec<segue::api::TranslationAuditEntry>, bool)> { loop {} } fn reload_config(self: &Self) -> std::result::Result<segue::api::ConfigStatus, segue::admin::ChangeRefused> { loop {} } fn upgrade(self: &Self) -> std::result::Result<std::sync::Arc<dyn segue::agent::control::UpgradeControl>, segue::admin::UpgradeUnavailable> { loop {} } fn admin_config(self: &Self) -> segue::config::Admin { loop {} } fn is_own_name(self: &Self, _: &str) -> bool { loop {} } fn ready(self: &Self) -> std::result::Result<(), std::string::String> { loop {} } fn gather_metrics(self: &Self) -> std::vec::Vec<prometheus::proto::MetricFamily> { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue::admin::AdminBackend for Own<Other> where Other: segue::admin::AdminBackend, Self: std::marker::Send + std::marker::Sync + 'static { fn status(self: &Self) -> segue::api::Status { loop {} } fn losses(self: &Self) -> segue::api::LossesStatus { loop {} } fn translation(self: &Self) -> segue::api::TranslationStatus { loop {} } fn tap(self: &Self, _: segue::relay::TapFilter, _: bool) -> std::result::Result<segue::relay::Tap, std::string::String> { loop {} } fn set_translation(self: &Self, _: segue::api::TranslationChange) -> std::result::Result<segue::api::TranslationStatus, segue::admin::ChangeRefused> { loop {} } fn translation_changes(self: &Self) -> std::io::Result<(std::vec::Vec<segue::api::TranslationAuditEntry>, bool)> { loop {} } fn reload_config(self: &Self) -> std::result::Result<segue::api::ConfigStatus, segue::admin::ChangeRefused> { loop {} } fn upgrade(self: &Self) -> std::result::Result<std::sync::Arc<dyn segue::agent::control::UpgradeControl>, segue::admin::UpgradeUnavailable> { loop {} } fn admin_config(self: &Self) -> segue::config::Admin { loop {} } fn is_own_name(self: &Self, _: &str) -> bool { loop {} } fn ready(self: &Self) -> std::result::Result<(), std::string::String> { loop {} } fn gather_metrics(self: &Self) -> std::vec::Vec<prometheus::proto::MetricFamily> { loop {} } fn rehearsal(self: &Self) -> std::option::Option<segue::api::upgrade::RehearsalStatus> { loop {} } fn hides_keys(self: &Self) -> bool { loop {} } } }
pin! { use segue::admin::BODY_BYTES_MAX as _; }
pin! { const _: usize = segue::admin::BODY_BYTES_MAX; }
pin! { use segue::admin::CONNECTIONS_MAX as _; }
pin! { const _: usize = segue::admin::CONNECTIONS_MAX; }
pin! { use segue::admin::CONNECTION_TIME_MAX as _; }
pin! { const _: std::time::Duration = segue::admin::CONNECTION_TIME_MAX; }
pin! { use segue::admin::ChangeRefused as _; }
pin! { fn f(x: &segue::admin::ChangeRefused) { if let segue::admin::ChangeRefused { kind: a0, message: a1 } = x { is!(a0, segue::admin::ChangeRefusedKind); is!(a1, std::string::String); } } }
pin! { fn f(x: segue::admin::ChangeRefused) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::admin::ChangeRefusedKind as _; }
pin! { fn f(x: &segue::admin::ChangeRefusedKind) { if let segue::admin::ChangeRefusedKind::Invalid = x { } } }
pin! { fn f(x: &segue::admin::ChangeRefusedKind) { if let segue::admin::ChangeRefusedKind::WouldBreak = x { } } }
pin! { fn f(x: &segue::admin::ChangeRefusedKind) { match *x { segue::admin::ChangeRefusedKind::Invalid { .. } => {} segue::admin::ChangeRefusedKind::WouldBreak { .. } => {} } } }
pin! { fn f(x: segue::admin::ChangeRefusedKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::admin::HEADER_TIME_MAX as _; }
pin! { const _: std::time::Duration = segue::admin::HEADER_TIME_MAX; }
pin! { use segue::admin::Listener as _; }
pin! { fn f(x: &segue::admin::Listener) { if let segue::admin::Listener::Tcp(a0) = x { is!(a0, tokio::net::TcpListener); } } }
pin! { fn f(x: &segue::admin::Listener) { if let segue::admin::Listener::Unix(a0) = x { is!(a0, tokio::net::UnixListener); } } }
pin! { fn f(x: &segue::admin::Listener) { match *x { segue::admin::Listener::Tcp { .. } => {} segue::admin::Listener::Unix { .. } => {} } } }
pin! { fn f(x: segue::admin::Listener) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::convert::From<tokio::net::TcpListener> + segue::net::accept::Listener { x } }
pin! { use segue::admin::NoDesk as _; }
pin! { fn f(x: Is<segue::admin::NoDesk>) -> Is<segue::admin::UpgradeUnavailable> { x } }
pin! { use segue::admin::Routes as _; }
pin! { fn f(x: &segue::admin::Routes) { if let segue::admin::Routes::Admin = x { } } }
pin! { fn f(x: &segue::admin::Routes) { if let segue::admin::Routes::Metrics = x { } } }
pin! { fn f(x: &segue::admin::Routes) { match *x { segue::admin::Routes::Admin { .. } => {} segue::admin::Routes::Metrics { .. } => {} } } }
pin! { fn f(x: segue::admin::Routes) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::admin::Sidecar as _; }
pin! { use segue::admin::UpgradeMetrics as _; }
pin! { fn f(x: Is<segue::admin::UpgradeMetrics>) -> Is<segue::agent::metrics::UpgradeMetrics> { x } }
pin! { use segue::admin::UpgradeUnavailable as _; }
pin! { fn f(x: &segue::admin::UpgradeUnavailable) { if let segue::admin::UpgradeUnavailable::NoMesh = x { } } }
pin! { fn f(x: &segue::admin::UpgradeUnavailable) { if let segue::admin::UpgradeUnavailable::NotJoined(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::admin::UpgradeUnavailable) { match *x { segue::admin::UpgradeUnavailable::NoMesh { .. } => {} segue::admin::UpgradeUnavailable::NotJoined { .. } => {} } } }
pin! { fn f(x: segue::admin::UpgradeUnavailable) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::admin::serve as _; }
pin! { async fn f(a0: impl std::convert::Into<segue::admin::Listener>, a1: segue::admin::Routes, a2: std::sync::Arc<dyn segue::admin::AdminBackend>, a3: tokio_util::sync::CancellationToken) { segue::admin::serve(a0, a1, a2, a3).await } }
pin! { use segue::agent as _; }
pin! { use segue::agent::Agent as _; }
pin! { fn f(x: &segue::agent::Agent) { if let segue::agent::Agent { .. } = x { } } }
pin! { fn f(a0: segue::agent::AgentOptions) -> std::sync::Arc<segue::agent::Agent> { <segue::agent::Agent>::new(a0) } }
pin! { fn f(a0: segue::agent::AgentParts) -> std::sync::Arc<segue::agent::Agent> { <segue::agent::Agent>::with(a0) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::agent::Agent>) -> std::vec::Vec<futures_core::future::BoxFuture<'static, ()>> { <segue::agent::Agent>::tasks(a0) } }
pin! { async fn f(a0: std::sync::Arc<segue::agent::Agent>, a1: tokio_util::sync::CancellationToken) { <segue::agent::Agent>::run(a0, a1).await } }
pin! { fn f(x: segue::agent::Agent) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + segue::agent::control::UpgradeControl + segue::stores::driver::RoleListener { x } }
pin! { use segue::agent::AgentOptions as _; }
pin! { fn f(x: &segue::agent::AgentOptions) { if let segue::agent::AgentOptions { relay: a0, consensus: a1, driver: a2, search_path: a3, losses: a4, metrics: a5 } = x { is!(a0, std::sync::Arc<segue::relay::RelayContext>); is!(a1, std::sync::Arc<dyn segue::consensus::Consensus<segue::upgrade::state::State>>); is!(a2, std::option::Option<std::sync::Arc<dyn segue::stores::driver::Driver>>); is!(a3, std::option::Option<std::ffi::OsString>); is!(a4, std::sync::Arc<segue::agent::loss_counter::LossCounters>); is!(a5, segue::agent::Metrics); } } }
pin! { fn f(x: segue::agent::AgentOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::agent::AgentParts as _; }
pin! { fn f(x: &segue::agent::AgentParts) { if let segue::agent::AgentParts { environment: a0, clock: a1, consensus: a2, driver: a3, search_path: a4, losses: a5, metrics: a6 } = x { is!(a0, std::sync::Arc<dyn segue::agent::environment::Environment>); is!(a1, std::sync::Arc<dyn segue::agent::clock::Clock>); is!(a2, std::sync::Arc<dyn segue::consensus::Consensus<segue::upgrade::state::State>>); is!(a3, std::option::Option<std::sync::Arc<dyn segue_store::control::Store>>); is!(a4, std::option::Option<std::ffi::OsString>); is!(a5, std::sync::Arc<segue::agent::loss_counter::LossCounters>); is!(a6, segue::agent::Metrics); } } }
pin! { use segue::agent::Metrics as _; }
pin! { fn f(x: &segue::agent::Metrics) { if let segue::agent::Metrics { .. } = x { } } }
pin! { fn f() -> std::result::Result<segue::agent::Metrics, prometheus::Error> { <segue::agent::Metrics>::new() } }
pin! { fn f<'this>(a0: &'this segue::agent::Metrics) -> std::vec::Vec<std::boxed::Box<dyn prometheus::core::Collector>> { <segue::agent::Metrics>::collectors(a0) } }
pin! { fn f<'this>(a0: &'this segue::agent::Metrics) -> std::vec::Vec<prometheus::proto::MetricFamily> { <segue::agent::Metrics>::gather(a0) } }
pin! { fn f(x: segue::agent::Metrics) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone { x } }
pin! { use segue::agent::clock as _; }
pin! { use segue::agent::clock::Clock as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync where Other: segue::agent::clock::Clock { x } }
pin! { fn f(x: &dyn segue::agent::clock::Clock) {  } }
pin! { struct Own<T>(T); impl<Other> segue::agent::clock::Clock for Own<Other> where Other: segue::agent::clock::Clock, Self: std::marker::Send + std::marker::Sync { fn now(self: &Self) -> std::time::Instant { loop {} } fn uptime(self: &Self) -> std::time::Duration { loop {} } fn time_of_day(self: &Self) -> segue::upgrade::steps::Timestamp { loop {} } fn sleep<'life0, 'async_trait>(self: &'life0 Self, _: std::time::Duration) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } } }
pin! { use segue::agent::clock::SystemClock as _; }
pin! { fn f(x: &segue::agent::clock::SystemClock) { if let segue::agent::clock::SystemClock = x { } } }
pin! { fn f(x: segue::agent::clock::SystemClock) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + segue::agent::clock::Clock { x } }
pin! { use segue::agent::clock::UpgradeClock as _; }
pin! { fn f(x: &segue::agent::clock::UpgradeClock) { if let segue::agent::clock::UpgradeClock { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::agent::clock::UpgradeClock, a1: &segue::upgrade::state::State, a2: &dyn segue::agent::clock::Clock) -> segue::upgrade::steps::Timestamp { <segue::agent::clock::UpgradeClock>::now(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::agent::clock::UpgradeClock, a1: &segue::upgrade::transaction::Transaction, a2: std::time::Instant) -> segue::upgrade::steps::Timestamp { <segue::agent::clock::UpgradeClock>::time_of(a0, a1, a2) } }
pin! { fn f(x: segue::agent::clock::UpgradeClock) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::agent::control as _; }
pin! { use segue::agent::control::NodeReport as _; }
pin! { fn f(x: &segue::agent::control::NodeReport) { if let segue::agent::control::NodeReport { sidecar: a0, store: a1, transaction: a2, losses: a3, rollback_only: a4, follows: a5, ended_circle: a6, problems: a7, lacking: a8, rehearsal: a9, traffic: a10 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<segue::agent::control::StoreReport>); is!(a2, u64); is!(a3, u64); is!(a4, u64); is!(a5, std::option::Option<segue_core::PeerName>); is!(a6, bool); is!(a7, std::vec::Vec<segue::api::upgrade::NodeProblem>); is!(a8, std::vec::Vec<segue_core::PeerName>); is!(a9, std::option::Option<segue::api::upgrade::RehearsalStatus>); is!(a10, std::option::Option<segue_agent::mesh::report::Traffic>); } } }
pin! { fn f<'this>(a0: &'this segue::agent::control::NodeReport, a1: &segue::agent::control::NodeReport, a2: u64) -> bool { <segue::agent::control::NodeReport>::differs_from(a0, a1, a2) } }
pin! { fn f(x: segue::agent::control::NodeReport) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::agent::control::NodeReport) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::agent::control::Observer as _; }
pin! { fn f(x: &segue::agent::control::Observer) { if let segue::agent::control::Observer { .. } = x { } } }
pin! { fn f<'this>(a0: &'this mut segue::agent::control::Observer, a1: &[segue::agent::control::ReceivedReport], a2: &segue::upgrade::transaction::Transaction, a3: std::time::Duration, a4: std::time::Instant) -> std::option::Option<std::time::Duration> { <segue::agent::control::Observer>::ended_outage(a0, a1, a2, a3, a4) } }
pin! { fn f<'this>(a0: &'this mut segue::agent::control::Observer, a1: &segue::agent::control::Round<'_>, a2: &segue::upgrade::state::State, a3: std::time::Instant) -> std::option::Option<segue::upgrade::state::Entry> { <segue::agent::control::Observer>::observe(a0, a1, a2, a3) } }
pin! { fn f(x: segue::agent::control::Observer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::default::Default { x } }
pin! { use segue::agent::control::ReceivedReport as _; }
pin! { fn f(x: &segue::agent::control::ReceivedReport) { if let segue::agent::control::ReceivedReport { node: a0, report: a1, age: a2, is_fresh: a3 } = x { is!(a0, segue_core::PeerName); is!(a1, segue::agent::control::NodeReport); is!(a2, std::time::Duration); is!(a3, bool); } } }
pin! { fn f(a0: &segue::consensus::RawReport, a1: std::time::Duration) -> std::option::Option<segue::agent::control::ReceivedReport> { <segue::agent::control::ReceivedReport>::parse(a0, a1) } }
pin! { fn f(x: segue::agent::control::ReceivedReport) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::agent::control::Round as _; }
pin! { fn f<'a>(x: &segue::agent::control::Round<'a>) { if let segue::agent::control::Round { reports: a0, shards: a1, is_settled: a2, lag_bytes_max: a3, at: a4 } = x { is!(a0, &'a [segue::agent::control::ReceivedReport]); is!(a1, &'a [segue::stores::driver::Shard]); is!(a2, bool); is!(a3, u64); is!(a4, segue::upgrade::steps::Timestamp); } } }
pin! { fn f<'a>(x: segue::agent::control::Round<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::agent::control::StoreReport as _; }
pin! { fn f(x: &segue::agent::control::StoreReport) { if let segue::agent::control::StoreReport { address: a0, number: a1, error: a2, release: a3, is_master: a4, link_up: a5, loading: a6, offset: a7, replication_id: a8, behind_bytes: a9, appointed: a10, is_reserve: a11, hosts_manager: a12 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<u32>); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<std::string::String>); is!(a4, bool); is!(a5, bool); is!(a6, bool); is!(a7, u64); is!(a8, std::string::String); is!(a9, std::option::Option<u64>); is!(a10, std::option::Option<u64>); is!(a11, bool); is!(a12, bool); } } }
pin! { fn f<'this>(a0: &'this segue::agent::control::StoreReport) -> segue_store::position::Position<'this> { <segue::agent::control::StoreReport>::position(a0) } }
pin! { fn f<'this>(a0: &'this segue::agent::control::StoreReport, a1: u64) -> bool { <segue::agent::control::StoreReport>::is_in_sync(a0, a1) } }
pin! { fn f(x: segue::agent::control::StoreReport) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::agent::control::StoreReport) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::agent::control::UpgradeControl as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync + 'static where Other: segue::agent::control::UpgradeControl { x } }
pin! { fn f(x: &dyn segue::agent::control::UpgradeControl) {  } }
pin! { struct Own<T>(T); impl<Other> segue::agent::control::UpgradeControl for Own<Other> where Other: segue::agent::control::UpgradeControl, Self: std::marker::Send + std::marker::Sync + 'static { fn node(self: &Self) -> segue_core::PeerName { loop {} } fn now(self: &Self) -> segue::upgrade::steps::Timestamp { loop {} } fn state(self: &Self) -> std::sync::Arc<segue::upgrade::state::State> { loop {} } fn consensus_status(self: &Self) -> std::sync::Arc<segue::consensus::ConsensusStatus> { loop {} } fn strategy(self: &Self) -> segue::api::strategy::UpgradeStrategy { loop {} } fn topology(self: &Self) -> std::result::Result<segue::upgrade::topology::Topology, std::string::String> { loop {} } fn propose<'life0, 'async_trait>(self: &'life0 Self, _: segue::upgrade::state::Entry) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<segue::upgrade::state::EntryResponse, segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue::agent::control::UpgradeControl for Own<Other> where Other: segue::agent::control::UpgradeControl, Self: std::marker::Send + std::marker::Sync + 'static { fn node(self: &Self) -> segue_core::PeerName { loop {} } fn now(self: &Self) -> segue::upgrade::steps::Timestamp { loop {} } fn state(self: &Self) -> std::sync::Arc<segue::upgrade::state::State> { loop {} } fn consensus_status(self: &Self) -> std::sync::Arc<segue::consensus::ConsensusStatus> { loop {} } fn strategy(self: &Self) -> segue::api::strategy::UpgradeStrategy { loop {} } fn topology(self: &Self) -> std::result::Result<segue::upgrade::topology::Topology, std::string::String> { loop {} } fn propose<'life0, 'async_trait>(self: &'life0 Self, _: segue::upgrade::state::Entry) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<segue::upgrade::state::EntryResponse, segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn options<'life0, 'life1, 'life2, 'async_trait>(self: &'life0 Self, _: &'life1 segue::upgrade::request::StrategyOverride, _: &'life2 segue::upgrade::topology::Topology) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::option::Option<segue::upgrade::options::Options>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait { loop {} } fn fetch_reports<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = bool> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn await_assessed_translation<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn add_reported(self: &Self, _: &mut [segue::api::upgrade::UpgradeNode]) { loop {} } fn node_settings(self: &Self) -> std::collections::BTreeMap<segue_core::PeerName, segue_api::settings::NodeSettings> { loop {} } fn tallies(self: &Self) -> std::collections::BTreeMap<segue_core::PeerName, segue::api::report::Tally> { loop {} } fn lacking(self: &Self) -> std::vec::Vec<segue_core::PeerName> { loop {} } fn managers(self: &Self) -> std::vec::Vec<std::string::String> { loop {} } fn effect_on_clients(self: &Self, _: &segue::upgrade::transaction::Transaction) -> std::option::Option<&'static str> { loop {} } fn manager_processes<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::vec::Vec<segue_store::control::ManagerProcess>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn failing_checks<'life0, 'life1, 'life2, 'async_trait>(self: &'life0 Self, _: &'life1 segue::upgrade::transaction::Transaction, _: &'life2 [segue_api::cause_code::CauseCode]) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::vec::Vec<segue_api::remarks::PlannedCheck>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait { loop {} } fn add_routes<'life0, 'life1, 'life2, 'life3, 'async_trait>(self: &'life0 Self, _: &'life1 segue::upgrade::transaction::Transaction, _: &'life2 [segue_api::cause_code::CauseCode], _: &'life3 mut segue_api::remarks::Remarks) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait, 'life3: 'async_trait { loop {} } fn master_restart(self: &Self) -> std::option::Option<segue::api::strategy::MasterRestart> { loop {} } fn modules_to_load(self: &Self, _: &segue_core::Release) -> std::vec::Vec<std::string::String> { loop {} } fn forget<'life0, 'async_trait>(self: &'life0 Self, _: std::string::String, _: segue_core::PeerName) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<segue::upgrade::state::EntryResponse, segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn note_hand_over<'life0, 'async_trait>(self: &'life0 Self, _: bool) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<segue::upgrade::state::EntryResponse, segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn waive<'life0, 'async_trait>(self: &'life0 Self, _: std::string::String, _: std::vec::Vec<segue_api::cause_code::CauseCode>, _: std::option::Option<segue::upgrade::state::Entry>) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<segue::upgrade::state::EntryResponse, segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } } }
pin! { use segue::agent::control::would_tick as _; }
pin! { fn f(a0: &segue::upgrade::state::State, a1: segue::upgrade::steps::Timestamp) -> bool { segue::agent::control::would_tick(a0, a1) } }
pin! { use segue::agent::environment as _; }
pin! { use segue::agent::environment::Environment as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync where Other: segue::agent::environment::Environment { x } }
pin! { fn f(x: &dyn segue::agent::environment::Environment) {  } }
pin! { struct Own<T>(T); impl<Other> segue::agent::environment::Environment for Own<Other> where Other: segue::agent::environment::Environment, Self: std::marker::Send + std::marker::Sync { fn config(self: &Self) -> std::sync::Arc<segue::config::Config> { loop {} } fn protocol(self: &Self) -> &dyn segue_core::Protocol { loop {} } fn data_totals(self: &Self) -> segue::relay::DataLosses { loop {} } fn lacking(self: &Self) -> std::vec::Vec<segue_core::PeerName> { loop {} } fn modules_to_load(self: &Self, _: &segue_core::Release) -> std::vec::Vec<std::string::String> { loop {} } fn refused_peers(self: &Self, _: std::time::Duration) -> std::vec::Vec<segue::api::RefusalStatus> { loop {} } fn position_of(self: &Self, _: &segue_core::PeerName) -> std::option::Option<segue_core::StreamPosition> { loop {} } fn carries(self: &Self, _: &segue_core::PeerName) -> std::option::Option<bool> { loop {} } fn carries_bus_to(self: &Self, _: &segue_core::PeerName) -> bool { loop {} } fn replication_status(self: &Self) -> segue::relay::ReplicationStatus { loop {} } fn reconnect_replica(self: &Self, _: std::option::Option<segue_core::PeerName>) { loop {} } fn unpin<'life0, 'async_trait>(self: &'life0 Self, _: std::string::String) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn ask_own_release<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn try_dial<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::config::StoreAddress) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::io::Result<()>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn apply_agreed<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::agent::Agent) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn run_hook<'life0, 'life1, 'life2, 'life3, 'life4, 'async_trait>(self: &'life0 Self, _: &'life1 str, _: &'life2 segue::config::hook::Hook, _: segue::agent::environment::Placeholders<'life3>, _: segue::process::Limit<'life4>) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = (std::vec::Vec<std::string::String>, std::result::Result<(), segue_store::cause::Cause>)> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait, 'life3: 'async_trait, 'life4: 'async_trait { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue::agent::environment::Environment for Own<Other> where Other: segue::agent::environment::Environment, Self: std::marker::Send + std::marker::Sync { fn config(self: &Self) -> std::sync::Arc<segue::config::Config> { loop {} } fn protocol(self: &Self) -> &dyn segue_core::Protocol { loop {} } fn data_totals(self: &Self) -> segue::relay::DataLosses { loop {} } fn lacking(self: &Self) -> std::vec::Vec<segue_core::PeerName> { loop {} } fn modules_to_load(self: &Self, _: &segue_core::Release) -> std::vec::Vec<std::string::String> { loop {} } fn refused_peers(self: &Self, _: std::time::Duration) -> std::vec::Vec<segue::api::RefusalStatus> { loop {} } fn position_of(self: &Self, _: &segue_core::PeerName) -> std::option::Option<segue_core::StreamPosition> { loop {} } fn carries(self: &Self, _: &segue_core::PeerName) -> std::option::Option<bool> { loop {} } fn carries_bus_to(self: &Self, _: &segue_core::PeerName) -> bool { loop {} } fn replication_status(self: &Self) -> segue::relay::ReplicationStatus { loop {} } fn reconnect_replica(self: &Self, _: std::option::Option<segue_core::PeerName>) { loop {} } fn unpin<'life0, 'async_trait>(self: &'life0 Self, _: std::string::String) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn ask_own_release<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn try_dial<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::config::StoreAddress) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::io::Result<()>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn apply_agreed<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::agent::Agent) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn run_hook<'life0, 'life1, 'life2, 'life3, 'life4, 'async_trait>(self: &'life0 Self, _: &'life1 str, _: &'life2 segue::config::hook::Hook, _: segue::agent::environment::Placeholders<'life3>, _: segue::process::Limit<'life4>) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = (std::vec::Vec<std::string::String>, std::result::Result<(), segue_store::cause::Cause>)> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait, 'life3: 'async_trait, 'life4: 'async_trait { loop {} } fn carried_and_closed(self: &Self) -> std::option::Option<[u64; 2]> { loop {} } fn rejects_login(self: &Self, _: &segue_core::PeerName) -> bool { loop {} } fn translation(self: &Self) -> std::option::Option<segue::api::TranslationStatus> { loop {} } fn settings(self: &Self) -> std::option::Option<segue_api::settings::NodeSettings> { loop {} } fn serves_fixed_address(self: &Self) -> bool { loop {} } fn carried_clients(self: &Self) -> usize { loop {} } fn would_divert(self: &Self, _: std::net::IpAddr) -> bool { loop {} } fn begin_fixed_address<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::io::Result<bool>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn end_fixed_address<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::io::Result<()>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } } }
pin! { use segue::agent::environment::Limit as _; }
pin! { fn f<'a>(x: Is<segue::agent::environment::Limit<'a>>) -> Is<&'a (dyn std::ops::Fn() -> std::time::Duration + std::marker::Sync)> { x } }
pin! { use segue::agent::environment::Placeholders as _; }
pin! { fn f<'a>(x: Is<segue::agent::environment::Placeholders<'a>>) -> Is<&'a (dyn std::ops::Fn(segue::config::hook::Placeholder) -> std::string::String + std::marker::Sync)> { x } }
pin! { use segue::agent::environment::Sidecar as _; }
pin! { fn f(x: &segue::agent::environment::Sidecar) { if let segue::agent::environment::Sidecar(a0) = x { is!(a0, std::sync::Arc<segue::relay::RelayContext>); } } }
pin! { fn f(x: segue::agent::environment::Sidecar) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + segue::agent::environment::Environment { x } }
pin! { use segue::agent::gates as _; }
pin! { use segue::agent::gates::check_cluster as _; }
pin! { fn f(a0: &segue::upgrade::transaction::Transaction, a1: &segue::consensus::ConsensusStatus, a2: u64, a3: &[segue::api::RefusalStatus]) -> std::option::Option<std::string::String> { segue::agent::gates::check_cluster(a0, a1, a2, a3) } }
pin! { use segue::agent::gates::check_disk as _; }
pin! { fn f(a0: &str, a1: std::io::Result<u64>, a2: u64) -> std::option::Option<std::string::String> { segue::agent::gates::check_disk(a0, a1, a2) } }
pin! { use segue::agent::gates::check_keys as _; }
pin! { fn f(a0: &[std::string::String], a1: segue::upgrade::steps::Step) -> std::option::Option<std::string::String> { segue::agent::gates::check_keys(a0, a1) } }
pin! { use segue::agent::gates::check_store as _; }
pin! { fn f(a0: &segue::stores::driver::StoreStatus, a1: bool) -> std::option::Option<std::string::String> { segue::agent::gates::check_store(a0, a1) } }
pin! { use segue::agent::gates::full_disk as _; }
pin! { fn f(a0: &std::path::Path, a1: &segue::config::Upgrade) -> std::option::Option<std::string::String> { segue::agent::gates::full_disk(a0, a1) } }
pin! { use segue::agent::gates::space_obstacle as _; }
pin! { fn f(a0: &std::path::Path, a1: &segue::config::Upgrade) -> std::option::Option<segue_store::cause::Cause> { segue::agent::gates::space_obstacle(a0, a1) } }
pin! { use segue::agent::loss_counter as _; }
pin! { use segue::agent::loss_counter::Count as _; }
pin! { fn f(x: &segue::agent::loss_counter::Count) { if let segue::agent::loss_counter::Count { transaction: a0, count: a1 } = x { is!(a0, u64); is!(a1, u64); } } }
pin! { fn f(x: segue::agent::loss_counter::Count) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::agent::loss_counter::Count) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::agent::loss_counter::LossCounter as _; }
pin! { fn f(x: &segue::agent::loss_counter::LossCounter) { if let segue::agent::loss_counter::LossCounter { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounter, a1: u64) -> std::io::Result<()> { <segue::agent::loss_counter::LossCounter>::leave(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounter) -> std::io::Result<()> { <segue::agent::loss_counter::LossCounter>::keep(a0) } }
pin! { fn f(a0: &std::path::Path) -> segue::agent::loss_counter::LossCounter { <segue::agent::loss_counter::LossCounter>::open(a0) } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounter, a1: std::option::Option<segue::agent::loss_counter::Count>, a2: u64) -> segue::agent::loss_counter::Count { <segue::agent::loss_counter::LossCounter>::since(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounter, a1: u64) -> std::io::Result<()> { <segue::agent::loss_counter::LossCounter>::save_for_successor(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounter) -> std::io::Result<()> { <segue::agent::loss_counter::LossCounter>::persist(a0) } }
pin! { fn f(x: segue::agent::loss_counter::LossCounter) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::agent::loss_counter::LossCounters as _; }
pin! { fn f(x: &segue::agent::loss_counter::LossCounters) { if let segue::agent::loss_counter::LossCounters { .. } = x { } } }
pin! { fn f(a0: &std::path::Path) -> segue::agent::loss_counter::LossCounters { <segue::agent::loss_counter::LossCounters>::open(a0) } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounters, a1: std::option::Option<[segue::agent::loss_counter::Count; 2]>, a2: segue::relay::DataLosses) -> [segue::agent::loss_counter::Count; 2] { <segue::agent::loss_counter::LossCounters>::since(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounters, a1: segue::relay::DataLosses) -> std::io::Result<()> { <segue::agent::loss_counter::LossCounters>::save_for_successor(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::agent::loss_counter::LossCounters) -> std::io::Result<()> { <segue::agent::loss_counter::LossCounters>::persist(a0) } }
pin! { fn f(x: segue::agent::loss_counter::LossCounters) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::agent::metrics as _; }
pin! { use segue::agent::metrics::Metrics as _; }
pin! { fn f(x: Is<segue::agent::metrics::Metrics>) -> Is<segue::agent::Metrics> { x } }
pin! { use segue::agent::metrics::UpgradeMetrics as _; }
pin! { fn f(x: &segue::agent::metrics::UpgradeMetrics) { if let segue::agent::metrics::UpgradeMetrics { .. } = x { } } }
pin! { fn f() -> std::result::Result<segue::agent::metrics::UpgradeMetrics, prometheus::Error> { <segue::agent::metrics::UpgradeMetrics>::new() } }
pin! { fn f<'this>(a0: &'this segue::agent::metrics::UpgradeMetrics) -> std::vec::Vec<std::boxed::Box<dyn prometheus::core::Collector>> { <segue::agent::metrics::UpgradeMetrics>::collectors(a0) } }
pin! { fn f<'this>(a0: &'this segue::agent::metrics::UpgradeMetrics, a1: &segue_core::PeerName, a2: &segue::upgrade::state::State) -> std::vec::Vec<prometheus::proto::MetricFamily> { <segue::agent::metrics::UpgradeMetrics>::gather(a0, a1, a2) } }
pin! { fn f(x: segue::agent::metrics::UpgradeMetrics) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::agent::metrics::store_states as _; }
pin! { fn f() -> impl std::iter::Iterator<Item = &'static str> { segue::agent::metrics::store_states() } }
pin! { use segue::agent::preflight as _; }
pin! { use segue::agent::preflight::check_address as _; }
pin! { async fn f(a0: &segue::config::Config, a1: &dyn segue_store::control::Store, a2: bool) -> std::result::Result<(), segue_store::cause::Cause> { segue::agent::preflight::check_address(a0, a1, a2).await } }
pin! { use segue::agent::preflight::check_announced as _; }
pin! { async fn f(a0: &segue::config::Config, a1: &dyn segue::stores::driver::Driver, a2: bool) -> std::result::Result<(), std::string::String> { segue::agent::preflight::check_announced(a0, a1, a2).await } }
pin! { use segue::agent::preflight::check_hook as _; }
pin! { fn f(a0: &segue::config::hook::Hook, a1: &segue::config::Config, a2: std::option::Option<&std::ffi::OsStr>) -> std::result::Result<(), std::string::String> { segue::agent::preflight::check_hook(a0, a1, a2) } }
pin! { use segue::agent::preflight::check_program as _; }
pin! { fn f(a0: &str, a1: std::option::Option<&std::ffi::OsStr>) -> std::result::Result<(), std::string::String> { segue::agent::preflight::check_program(a0, a1) } }
pin! { use segue::agent::preflight::roles as _; }
pin! { fn f<'a>(a0: &'a segue::config::Config, a1: impl std::iter::Iterator<Item = &'a segue_core::PeerName>, a2: std::option::Option<&'a segue_core::PeerName>, a3: std::option::Option<&'a segue_core::Release>, a4: bool) -> segue_store::upkeep::Roles<'a> { segue::agent::preflight::roles(a0, a1, a2, a3, a4) } }
pin! { use segue::agent::rehearsal as _; }
pin! { use segue::agent::rehearsal::last as _; }
pin! { fn f(a0: &std::path::Path) -> std::option::Option<segue::api::upgrade::RehearsalStatus> { segue::agent::rehearsal::last(a0) } }
pin! { use segue::agent::rehearsal::read as _; }
pin! { fn f(a0: &std::path::Path) -> std::io::Result<std::option::Option<segue::api::upgrade::RehearsalStatus>> { segue::agent::rehearsal::read(a0) } }
pin! { use segue::agent::rehearsal::save as _; }
pin! { fn f(a0: &std::path::Path, a1: &segue::api::upgrade::RehearsalStatus) -> std::io::Result<()> { segue::agent::rehearsal::save(a0, a1) } }
pin! { use segue::agent::upkeep as _; }
pin! { use segue::agent::upkeep::finish as _; }
pin! { async fn f(a0: &segue::config::Config, a1: &dyn segue_store::upkeep::Upkeep, a2: u64) -> std::result::Result<(), std::string::String> { segue::agent::upkeep::finish(a0, a1, a2).await } }
pin! { use segue::agent::upkeep::run as _; }
pin! { async fn f(a0: std::sync::Arc<segue::agent::Agent>) { segue::agent::upkeep::run(a0).await } }
pin! { use segue::api as _; }
pin! { use segue::api::AUDIT_SHOWN_MAX as _; }
pin! { const _: usize = segue::api::AUDIT_SHOWN_MAX; }
pin! { use segue::api::AuditEntry as _; }
pin! { fn f(x: &segue::api::AuditEntry) { if let segue::api::AuditEntry { at_unix_s: a0, who: a1, what: a2, why: a3, forced: a4 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::option::Option<std::string::String>); is!(a4, bool); } } }
pin! { fn f(x: segue::api::AuditEntry) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::AuditEntry) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::AuditStatus as _; }
pin! { fn f(x: &segue::api::AuditStatus) { if let segue::api::AuditStatus { entries: a0, has_more: a1 } = x { is!(a0, std::vec::Vec<segue::api::AuditEntry>); is!(a1, bool); } } }
pin! { fn f(x: segue::api::AuditStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::AuditStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::CHANGES_KEPT_MAX as _; }
pin! { const _: usize = segue::api::CHANGES_KEPT_MAX; }
pin! { use segue::api::CertificateStatus as _; }
pin! { fn f(x: &segue::api::CertificateStatus) { if let segue::api::CertificateStatus { table: a0, key: a1, ends_at_unix_s: a2 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, i64); } } }
pin! { fn f(x: segue::api::CertificateStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::CertificateStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::ConfigStatus as _; }
pin! { fn f(x: &segue::api::ConfigStatus) { if let segue::api::ConfigStatus { loaded_at_unix_s: a0, last_error: a1, warnings: a2 } = x { is!(a0, u64); is!(a1, std::option::Option<std::string::String>); is!(a2, std::vec::Vec<std::string::String>); } } }
pin! { fn f(x: segue::api::ConfigStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::ConfigStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::EndStatus as _; }
pin! { fn f(x: &segue::api::EndStatus) { if let segue::api::EndStatus { peer: a0, address: a1, release: a2, tls: a3, lacks: a4, names_unknown: a5, capabilities_unknown: a6 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::string::String); is!(a2, std::option::Option<segue::api::KnownRelease>); is!(a3, std::option::Option<std::string::String>); is!(a4, std::vec::Vec<std::string::String>); is!(a5, std::option::Option<std::string::String>); is!(a6, std::vec::Vec<std::string::String>); } } }
pin! { fn f(x: segue::api::EndStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::EndStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::INHERIT as _; }
pin! { const _: &str = segue::api::INHERIT; }
pin! { use segue::api::KnownRelease as _; }
pin! { fn f(x: &segue::api::KnownRelease) { if let segue::api::KnownRelease { release: a0, learned: a1, taken_for: a2, reported: a3 } = x { is!(a0, std::string::String); is!(a1, segue::api::ReleaseSource); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::api::KnownRelease) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::KnownRelease) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::LOSSES_KEPT_MAX as _; }
pin! { const _: usize = segue::api::LOSSES_KEPT_MAX; }
pin! { use segue::api::LimitStatus as _; }
pin! { fn f(x: &segue::api::LimitStatus) { if let segue::api::LimitStatus { limit: a0, max: a1, used: a2, hits: a3 } = x { is!(a0, std::string::String); is!(a1, u64); is!(a2, std::option::Option<u64>); is!(a3, u64); } } }
pin! { fn f(x: segue::api::LimitStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::LimitStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::LinkStatus as _; }
pin! { fn f(x: &segue::api::LinkStatus) { if let segue::api::LinkStatus { id: a0, listen: a1, dialer: a2, listener: a3, bus: a4, verdict: a5, target: a6, unspoken: a7, bytes_from_dialer: a8, bytes_from_listener: a9, messages_rewritten: a10, losses: a11, offset_shift_bytes: a12, own_offsets: a13, held_bytes: a14, age_s: a15 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, segue::api::EndStatus); is!(a3, segue::api::EndStatus); is!(a4, bool); is!(a5, std::string::String); is!(a6, std::option::Option<std::string::String>); is!(a7, std::option::Option<std::string::String>); is!(a8, u64); is!(a9, u64); is!(a10, u64); is!(a11, u64); is!(a12, i64); is!(a13, bool); is!(a14, u64); is!(a15, u64); } } }
pin! { fn f(x: segue::api::LinkStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::LinkStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::LossCount as _; }
pin! { fn f(x: &segue::api::LossCount) { if let segue::api::LossCount { kind: a0, grade: a1, peer: a2, count: a3 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, std::option::Option<std::string::String>); is!(a3, u64); } } }
pin! { fn f(x: segue::api::LossCount) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::LossCount) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::LossStatus as _; }
pin! { fn f(x: &segue::api::LossStatus) { if let segue::api::LossStatus { at_unix_s: a0, kind: a1, grade: a2, peer: a3, what: a4, key: a5, db: a6 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::option::Option<std::string::String>); is!(a4, std::string::String); is!(a5, std::option::Option<std::string::String>); is!(a6, u64); } } }
pin! { fn f(x: segue::api::LossStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::LossStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::LossesStatus as _; }
pin! { fn f(x: &segue::api::LossesStatus) { if let segue::api::LossesStatus { total: a0, counts: a1, recent: a2, shadow: a3 } = x { is!(a0, u64); is!(a1, std::vec::Vec<segue::api::LossCount>); is!(a2, std::vec::Vec<segue::api::LossStatus>); is!(a3, std::option::Option<std::boxed::Box<segue::api::LossesStatus>>); } } }
pin! { fn f(x: segue::api::LossesStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::LossesStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::NodeStatus as _; }
pin! { fn f(x: &segue::api::NodeStatus) { if let segue::api::NodeStatus { id: a0, protocol: a1, store: a2, release: a3, version: a4, uptime_s: a5 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<segue::api::KnownRelease>); is!(a4, std::string::String); is!(a5, u64); } } }
pin! { fn f(x: segue::api::NodeStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::NodeStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::PeerTranslation as _; }
pin! { fn f(x: &segue::api::PeerTranslation) { if let segue::api::PeerTranslation { peer: a0, mode: a1, loss: a2, mode_ends: a3, loss_ends: a4, without_rules: a5, rules_end: a6 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::option::Option<segue::api::SettingEnd>); is!(a4, std::option::Option<segue::api::SettingEnd>); is!(a5, std::vec::Vec<std::string::String>); is!(a6, std::option::Option<segue::api::SettingEnd>); } } }
pin! { fn f(x: segue::api::PeerTranslation) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::PeerTranslation) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::PinStatus as _; }
pin! { fn f(x: &segue::api::PinStatus) { if let segue::api::PinStatus { release: a0, who: a1, in_force: a2, orphaned: a3, exceeded_by: a4 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, bool); is!(a3, bool); is!(a4, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::api::PinStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::PinStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::REFUSALS_KEPT_MAX as _; }
pin! { const _: usize = segue::api::REFUSALS_KEPT_MAX; }
pin! { use segue::api::RefusalStatus as _; }
pin! { fn f(x: &segue::api::RefusalStatus) { if let segue::api::RefusalStatus { at_unix_s: a0, listen: a1, peer: a2, reason: a3, detail: a4, count: a5 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::option::Option<std::string::String>); is!(a3, std::string::String); is!(a4, std::string::String); is!(a5, u64); } } }
pin! { fn f(x: segue::api::RefusalStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::RefusalStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::ReleaseSource as _; }
pin! { fn f(x: &segue::api::ReleaseSource) { if let segue::api::ReleaseSource::Wire = x { } } }
pin! { fn f(x: &segue::api::ReleaseSource) { if let segue::api::ReleaseSource::Probe = x { } } }
pin! { fn f(x: &segue::api::ReleaseSource) { if let segue::api::ReleaseSource::Config = x { } } }
pin! { fn f(x: &segue::api::ReleaseSource) { match *x { segue::api::ReleaseSource::Wire { .. } => {} segue::api::ReleaseSource::Probe { .. } => {} segue::api::ReleaseSource::Config { .. } => {} } } }
pin! { const fn f(a0: segue::api::ReleaseSource) -> &'static str { <segue::api::ReleaseSource>::label(a0) } }
pin! { fn f(x: segue::api::ReleaseSource) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::ReleaseSource) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::SettingEnd as _; }
pin! { fn f(x: &segue::api::SettingEnd) { if let segue::api::SettingEnd { in_s: a0, then: a1, who: a2 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); } } }
pin! { fn f(x: segue::api::SettingEnd) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::SettingEnd) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::Status as _; }
pin! { fn f(x: &segue::api::Status) { if let segue::api::Status { node: a0, config: a1, translation: a2, second_connection: a3, links: a4, limits: a5, refusals: a6, certificates: a7 } = x { is!(a0, segue::api::NodeStatus); is!(a1, segue::api::ConfigStatus); is!(a2, segue::api::TranslationStatus); is!(a3, std::string::String); is!(a4, std::vec::Vec<segue::api::LinkStatus>); is!(a5, std::vec::Vec<segue::api::LimitStatus>); is!(a6, std::vec::Vec<segue::api::RefusalStatus>); is!(a7, std::vec::Vec<segue::api::CertificateStatus>); } } }
pin! { fn f(x: segue::api::Status) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::Status) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::TranslationAuditEntry as _; }
pin! { fn f(x: &segue::api::TranslationAuditEntry) { if let segue::api::TranslationAuditEntry { at_unix_s: a0, who: a1, reason: a2, forced: a3, mode: a4, loss: a5, peer: a6, without_rules: a7, for_s: a8, over: a9 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::option::Option<std::string::String>); is!(a3, bool); is!(a4, std::string::String); is!(a5, std::string::String); is!(a6, std::option::Option<std::string::String>); is!(a7, std::vec::Vec<std::string::String>); is!(a8, std::option::Option<u64>); is!(a9, bool); } } }
pin! { fn f(x: segue::api::TranslationAuditEntry) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::TranslationAuditEntry) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::TranslationChange as _; }
pin! { fn f(x: &segue::api::TranslationChange) { if let segue::api::TranslationChange { mode: a0, loss: a1, who: a2, reason: a3, force: a4, for_s: a5, without_rules: a6, peer: a7 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<std::string::String>); is!(a4, bool); is!(a5, std::option::Option<u64>); is!(a6, std::option::Option<std::vec::Vec<std::string::String>>); is!(a7, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::api::TranslationChange) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::TranslationChange) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::TranslationStatus as _; }
pin! { fn f(x: &segue::api::TranslationStatus) { if let segue::api::TranslationStatus { mode: a0, loss: a1, mode_ends: a2, loss_ends: a3, without_rules: a4, rules_end: a5, peers: a6, spoken: a7, changes: a8 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, std::option::Option<segue::api::SettingEnd>); is!(a3, std::option::Option<segue::api::SettingEnd>); is!(a4, std::vec::Vec<std::string::String>); is!(a5, std::option::Option<segue::api::SettingEnd>); is!(a6, std::vec::Vec<segue::api::PeerTranslation>); is!(a7, std::option::Option<segue::api::PinStatus>); is!(a8, std::vec::Vec<segue::api::TranslationAuditEntry>); } } }
pin! { fn f(x: segue::api::TranslationStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f(x: segue_api::settings::NodeSettings) -> impl std::convert::From<&'static segue::api::TranslationStatus> { x } }
pin! { fn f<'de>(x: segue::api::TranslationStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::agreement as _; }
pin! { use segue::api::agreement::ConsensusStatus as _; }
pin! { fn f(x: Is<segue::api::agreement::ConsensusStatus>) -> Is<segue::consensus::ConsensusStatus> { x } }
pin! { use segue::api::agreement::MemberStatus as _; }
pin! { fn f(x: Is<segue::api::agreement::MemberStatus>) -> Is<segue::consensus::MemberStatus> { x } }
pin! { use segue::api::agreement::StateMachine as _; }
pin! { use segue::api::code as _; }
pin! { use segue::api::code::Code as _; }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::ClientsMisled = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::ConfigCheck = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::Decision = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::DialSilent = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::DiskFull = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::FixedRelease = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::ForeignOrders = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateKeys = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateLag = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateLoading = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateLosses = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateManager = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateMaster = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateMesh = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateNode = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateRefused = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateReplica = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateRights = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateSettings = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::GateUnlinked = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::HookFailed = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::HookMissing = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::HookTimeout = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::HostFailed = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::ManagerAddress = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::ManagerBehind = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::ManagerRights = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::MasterStays = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::MeshMajority = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::MeshOut = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::MissingDial = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::MissingPeer = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::MissingUpgrade = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::NoMaster = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::RoleUnfit = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::SecondMaster = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::ShardsUnknown = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::SidecarSilent = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::StepFailed = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::StepRunning = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::StepWaiting = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::StoreLoop = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::StoreRuns = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::StoreSilent = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::WrongRelease = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::WrongRole = x { } } }
pin! { fn f(x: &segue::api::code::Code) { if let segue::api::code::Code::Unknown = x { } } }
pin! { fn f(x: &segue::api::code::Code) { match *x { segue::api::code::Code::ClientsMisled { .. } => {} segue::api::code::Code::ConfigCheck { .. } => {} segue::api::code::Code::Decision { .. } => {} segue::api::code::Code::DialSilent { .. } => {} segue::api::code::Code::DiskFull { .. } => {} segue::api::code::Code::FixedRelease { .. } => {} segue::api::code::Code::ForeignOrders { .. } => {} segue::api::code::Code::GateKeys { .. } => {} segue::api::code::Code::GateLag { .. } => {} segue::api::code::Code::GateLoading { .. } => {} segue::api::code::Code::GateLosses { .. } => {} segue::api::code::Code::GateManager { .. } => {} segue::api::code::Code::GateMaster { .. } => {} segue::api::code::Code::GateMesh { .. } => {} segue::api::code::Code::GateNode { .. } => {} segue::api::code::Code::GateRefused { .. } => {} segue::api::code::Code::GateReplica { .. } => {} segue::api::code::Code::GateRights { .. } => {} segue::api::code::Code::GateSettings { .. } => {} segue::api::code::Code::GateUnlinked { .. } => {} segue::api::code::Code::HookFailed { .. } => {} segue::api::code::Code::HookMissing { .. } => {} segue::api::code::Code::HookTimeout { .. } => {} segue::api::code::Code::HostFailed { .. } => {} segue::api::code::Code::ManagerAddress { .. } => {} segue::api::code::Code::ManagerBehind { .. } => {} segue::api::code::Code::ManagerRights { .. } => {} segue::api::code::Code::MasterStays { .. } => {} segue::api::code::Code::MeshMajority { .. } => {} segue::api::code::Code::MeshOut { .. } => {} segue::api::code::Code::MissingDial { .. } => {} segue::api::code::Code::MissingPeer { .. } => {} segue::api::code::Code::MissingUpgrade { .. } => {} segue::api::code::Code::NoMaster { .. } => {} segue::api::code::Code::RoleUnfit { .. } => {} segue::api::code::Code::SecondMaster { .. } => {} segue::api::code::Code::ShardsUnknown { .. } => {} segue::api::code::Code::SidecarSilent { .. } => {} segue::api::code::Code::StepFailed { .. } => {} segue::api::code::Code::StepRunning { .. } => {} segue::api::code::Code::StepWaiting { .. } => {} segue::api::code::Code::StoreLoop { .. } => {} segue::api::code::Code::StoreRuns { .. } => {} segue::api::code::Code::StoreSilent { .. } => {} segue::api::code::Code::WrongRelease { .. } => {} segue::api::code::Code::WrongRole { .. } => {} segue::api::code::Code::Unknown { .. } => {} } } }
pin! { fn f() { is!(&<segue::api::code::Code>::ALL, &[segue::api::code::Code]); } }
pin! { const fn f(a0: segue::api::code::Code) -> &'static str { <segue::api::code::Code>::label(a0) } }
pin! { const fn f(a0: segue::api::code::Code) -> (&'static str, &'static str) { <segue::api::code::Code>::explanation(a0) } }
pin! { fn f(x: segue::api::code::Code) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f(x: segue_api::cause_code::CauseCode) -> impl std::convert::From<segue::api::code::Code> { x } }
pin! { fn f<'de>(x: segue::api::code::Code) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::code::Codes as _; }
pin! { fn f(x: &segue::api::code::Codes) { if let segue::api::code::Codes { halt: a0, nodes: a1 } = x { is!(a0, std::option::Option<segue::api::code::Code>); is!(a1, std::collections::BTreeMap<segue_core::PeerName, segue::api::code::Code>); } } }
pin! { fn f(x: segue::api::code::Codes) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::code::Codes) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::report as _; }
pin! { use segue::api::report::Event as _; }
pin! { fn f(x: &segue::api::report::Event) { if let segue::api::report::Event { event: a0, at_ms: a1, id: a2, from: a3, to: a4, node: a5, reason: a6, text: a7 } = x { is!(a0, segue::api::report::EventKind); is!(a1, u64); is!(a2, u64); is!(a3, std::string::String); is!(a4, std::string::String); is!(a5, std::option::Option<std::string::String>); is!(a6, std::option::Option<std::string::String>); is!(a7, std::string::String); } } }
pin! { fn f(x: segue::api::report::Event) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::report::Event) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::report::EventKind as _; }
pin! { fn f(x: &segue::api::report::EventKind) { if let segue::api::report::EventKind::Started = x { } } }
pin! { fn f(x: &segue::api::report::EventKind) { if let segue::api::report::EventKind::Paused = x { } } }
pin! { fn f(x: &segue::api::report::EventKind) { if let segue::api::report::EventKind::Failed = x { } } }
pin! { fn f(x: &segue::api::report::EventKind) { if let segue::api::report::EventKind::Upgraded = x { } } }
pin! { fn f(x: &segue::api::report::EventKind) { if let segue::api::report::EventKind::Done = x { } } }
pin! { fn f(x: &segue::api::report::EventKind) { if let segue::api::report::EventKind::RolledBack = x { } } }
pin! { fn f(x: &segue::api::report::EventKind) { match *x { segue::api::report::EventKind::Started { .. } => {} segue::api::report::EventKind::Paused { .. } => {} segue::api::report::EventKind::Failed { .. } => {} segue::api::report::EventKind::Upgraded { .. } => {} segue::api::report::EventKind::Done { .. } => {} segue::api::report::EventKind::RolledBack { .. } => {} } } }
pin! { fn f(x: segue::api::report::EventKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::report::EventKind) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::report::NodeRecord as _; }
pin! { fn f(x: &segue::api::report::NodeRecord) { if let segue::api::report::NodeRecord { id: a0, store: a1, release: a2, sidecar: a3, steps: a4, tally: a5 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, std::string::String); is!(a4, std::vec::Vec<segue::api::report::StepRecord>); is!(a5, std::option::Option<segue::api::report::Tally>); } } }
pin! { fn f(x: segue::api::report::NodeRecord) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::report::NodeRecord) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::report::OperatorCommand as _; }
pin! { fn f(x: &segue::api::report::OperatorCommand) { if let segue::api::report::OperatorCommand { at_ms: a0, who: a1, command: a2 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); } } }
pin! { fn f(x: segue::api::report::OperatorCommand) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::report::OperatorCommand) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::report::Report as _; }
pin! { fn f(x: &segue::api::report::Report) { if let segue::api::report::Report { id: a0, from: a1, to: a2, phase: a3, reason: a4, started_at_ms: a5, ended_at_ms: a6, commands: a7, nodes: a8, longest_pause_ms: a9, losses: a10, rollback_only: a11, snapshots: a12, journal: a13 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::string::String); is!(a4, std::option::Option<std::string::String>); is!(a5, u64); is!(a6, std::option::Option<u64>); is!(a7, std::vec::Vec<segue::api::report::OperatorCommand>); is!(a8, std::vec::Vec<segue::api::report::NodeRecord>); is!(a9, std::option::Option<u64>); is!(a10, u64); is!(a11, u64); is!(a12, std::vec::Vec<std::string::String>); is!(a13, std::vec::Vec<segue::api::upgrade::JournalLine>); } } }
pin! { fn f(x: segue::api::report::Report) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::report::Report) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::report::StepRecord as _; }
pin! { fn f(x: &segue::api::report::StepRecord) { if let segue::api::report::StepRecord { step: a0, took_ms: a1 } = x { is!(a0, std::string::String); is!(a1, u64); } } }
pin! { fn f(x: segue::api::report::StepRecord) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::report::StepRecord) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::report::Tally as _; }
pin! { fn f(x: &segue::api::report::Tally) { if let segue::api::report::Tally { transaction: a0, version_before: a1, version_after: a2, carried: a3, closed: a4 } = x { is!(a0, u64); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, u64); is!(a4, u64); } } }
pin! { fn f(x: segue::api::report::Tally) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::report::Tally) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::strategy as _; }
pin! { use segue::api::strategy::ATTEMPTS_MAX as _; }
pin! { const _: u32 = segue::api::strategy::ATTEMPTS_MAX; }
pin! { use segue::api::strategy::BATCH_MAX as _; }
pin! { const _: usize = segue::api::strategy::BATCH_MAX; }
pin! { use segue::api::strategy::Finalize as _; }
pin! { fn f(x: &segue::api::strategy::Finalize) { if let segue::api::strategy::Finalize::Manual = x { } } }
pin! { fn f(x: &segue::api::strategy::Finalize) { if let segue::api::strategy::Finalize::After(a0) = x { is!(a0, std::time::Duration); } } }
pin! { fn f(x: &segue::api::strategy::Finalize) { match *x { segue::api::strategy::Finalize::Manual { .. } => {} segue::api::strategy::Finalize::After { .. } => {} } } }
pin! { fn f(x: segue::api::strategy::Finalize) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::strategy::Finalize) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::strategy::MasterRestart as _; }
pin! { fn f(x: &segue::api::strategy::MasterRestart) { if let segue::api::strategy::MasterRestart { time_max: a0, is_one_way: a1 } = x { is!(a0, std::time::Duration); is!(a1, bool); } } }
pin! { fn f(x: segue::api::strategy::MasterRestart) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::strategy::MasterRestart) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::strategy::OnFailure as _; }
pin! { fn f(x: &segue::api::strategy::OnFailure) { if let segue::api::strategy::OnFailure::Pause = x { } } }
pin! { fn f(x: &segue::api::strategy::OnFailure) { if let segue::api::strategy::OnFailure::Rollback = x { } } }
pin! { fn f(x: &segue::api::strategy::OnFailure) { match *x { segue::api::strategy::OnFailure::Pause { .. } => {} segue::api::strategy::OnFailure::Rollback { .. } => {} } } }
pin! { fn f(x: segue::api::strategy::OnFailure) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::strategy::OnFailure) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::strategy::Order as _; }
pin! { fn f(x: &segue::api::strategy::Order) { if let segue::api::strategy::Order::SecondariesFirst = x { } } }
pin! { fn f(x: &segue::api::strategy::Order) { if let segue::api::strategy::Order::MasterFirst = x { } } }
pin! { fn f(x: &segue::api::strategy::Order) { match *x { segue::api::strategy::Order::SecondariesFirst { .. } => {} segue::api::strategy::Order::MasterFirst { .. } => {} } } }
pin! { fn f(x: segue::api::strategy::Order) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::strategy::Order) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::strategy::UpgradeStrategy as _; }
pin! { fn f(x: &segue::api::strategy::UpgradeStrategy) { if let segue::api::strategy::UpgradeStrategy { order: a0, first: a1, batch: a2, canary: a3, canary_soak: a4, hold_before_master: a5, soak: a6, finalize: a7, on_failure: a8, attempts_max: a9, step_time_max: a10, gate_time_max: a11, master_restart: a12 } = x { is!(a0, segue::api::strategy::Order); is!(a1, std::vec::Vec<segue_core::PeerName>); is!(a2, usize); is!(a3, usize); is!(a4, std::time::Duration); is!(a5, bool); is!(a6, std::time::Duration); is!(a7, segue::api::strategy::Finalize); is!(a8, segue::api::strategy::OnFailure); is!(a9, u32); is!(a10, std::time::Duration); is!(a11, std::time::Duration); is!(a12, std::option::Option<segue::api::strategy::MasterRestart>); } } }
pin! { fn f(x: segue::api::strategy::UpgradeStrategy) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::default::Default { x } }
pin! { fn f<'de>(x: segue::api::strategy::UpgradeStrategy) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::tap as _; }
pin! { use segue::api::tap::TapLine as _; }
pin! { fn f(x: &segue::api::tap::TapLine) { if let segue::api::tap::TapLine::Message(a0) = x { is!(a0, segue::api::tap::TappedMessage); } } }
pin! { fn f(x: &segue::api::tap::TapLine) { if let segue::api::tap::TapLine::Dropped { dropped: a0 } = x { is!(a0, u64); } } }
pin! { fn f(x: &segue::api::tap::TapLine) { match *x { segue::api::tap::TapLine::Message { .. } => {} segue::api::tap::TapLine::Dropped { .. } => {} } } }
pin! { fn f(x: segue::api::tap::TapLine) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::tap::TapLine) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::tap::TappedLoss as _; }
pin! { fn f(x: &segue::api::tap::TappedLoss) { if let segue::api::tap::TappedLoss { kind: a0, what: a1 } = x { is!(a0, std::string::String); is!(a1, std::string::String); } } }
pin! { fn f(x: segue::api::tap::TappedLoss) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::tap::TappedLoss) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::tap::TappedMessage as _; }
pin! { fn f(x: &segue::api::tap::TappedMessage) { if let segue::api::tap::TappedMessage { at_unix_ms: a0, link: a1, peer: a2, rules: a3, original: a4, sent: a5, losses: a6 } = x { is!(a0, u64); is!(a1, u64); is!(a2, std::option::Option<std::string::String>); is!(a3, std::vec::Vec<std::string::String>); is!(a4, std::vec::Vec<std::string::String>); is!(a5, std::vec::Vec<std::vec::Vec<std::string::String>>); is!(a6, std::vec::Vec<segue::api::tap::TappedLoss>); } } }
pin! { fn f(x: segue::api::tap::TappedMessage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::tap::TappedMessage) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade as _; }
pin! { use segue::api::upgrade::JOURNAL_SHOWN_MAX as _; }
pin! { const _: usize = segue::api::upgrade::JOURNAL_SHOWN_MAX; }
pin! { use segue::api::upgrade::JournalLine as _; }
pin! { fn f(x: &segue::api::upgrade::JournalLine) { if let segue::api::upgrade::JournalLine { at_ms: a0, transaction: a1, node: a2, action: a3, text: a4 } = x { is!(a0, u64); is!(a1, u64); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<std::string::String>); is!(a4, std::string::String); } } }
pin! { fn f() { is!(&<segue::api::upgrade::JournalLine>::UNPLANNED_FAILOVER, &str); } }
pin! { fn f(x: segue::api::upgrade::JournalLine) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::JournalLine) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::LinkState as _; }
pin! { fn f(x: &segue::api::upgrade::LinkState) { if let segue::api::upgrade::LinkState::Translated = x { } } }
pin! { fn f(x: &segue::api::upgrade::LinkState) { if let segue::api::upgrade::LinkState::PassedThrough = x { } } }
pin! { fn f(x: &segue::api::upgrade::LinkState) { if let segue::api::upgrade::LinkState::Bypassing = x { } } }
pin! { fn f(x: &segue::api::upgrade::LinkState) { if let segue::api::upgrade::LinkState::Down = x { } } }
pin! { fn f(x: &segue::api::upgrade::LinkState) { if let segue::api::upgrade::LinkState::Unknown = x { } } }
pin! { fn f(x: &segue::api::upgrade::LinkState) { match *x { segue::api::upgrade::LinkState::Translated { .. } => {} segue::api::upgrade::LinkState::PassedThrough { .. } => {} segue::api::upgrade::LinkState::Bypassing { .. } => {} segue::api::upgrade::LinkState::Down { .. } => {} segue::api::upgrade::LinkState::Unknown { .. } => {} } } }
pin! { fn f(x: segue::api::upgrade::LinkState) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::LinkState) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::MeshMemberStatus as _; }
pin! { fn f(x: &segue::api::upgrade::MeshMemberStatus) { if let segue::api::upgrade::MeshMemberStatus { id: a0, votes: a1, reachable: a2 } = x { is!(a0, std::string::String); is!(a1, bool); is!(a2, bool); } } }
pin! { fn f(x: segue::api::upgrade::MeshMemberStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::MeshMemberStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::MeshStatus as _; }
pin! { fn f(x: &segue::api::upgrade::MeshStatus) { if let segue::api::upgrade::MeshStatus { backend: a0, leader: a1, members: a2, failed: a3 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<std::string::String>); is!(a2, std::vec::Vec<segue::api::upgrade::MeshMemberStatus>); is!(a3, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::api::upgrade::MeshStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::MeshStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::NodeProblem as _; }
pin! { fn f(x: &segue::api::upgrade::NodeProblem) { if let segue::api::upgrade::NodeProblem { reason: a0, peer: a1, detail: a2 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<std::string::String>); is!(a2, std::string::String); } } }
pin! { fn f() { is!(&<segue::api::upgrade::NodeProblem>::MISSING_DIAL, &str); } }
pin! { fn f() { is!(&<segue::api::upgrade::NodeProblem>::FOREIGN_ORDERS, &str); } }
pin! { fn f() { is!(&<segue::api::upgrade::NodeProblem>::NO_MASTER, &str); } }
pin! { fn f() { is!(&<segue::api::upgrade::NodeProblem>::CLIENTS_MISLED, &str); } }
pin! { fn f() { is!(&<segue::api::upgrade::NodeProblem>::LOGIN_REJECTED, &str); } }
pin! { fn f() { is!(&<segue::api::upgrade::NodeProblem>::CHANGED_OUTSIDE, &str); } }
pin! { fn f() { is!(&<segue::api::upgrade::NodeProblem>::OUTSIDE_REPLICA, &str); } }
pin! { fn f<'this>(a0: &'this segue::api::upgrade::NodeProblem) -> bool { <segue::api::upgrade::NodeProblem>::is_notice(a0) } }
pin! { fn f(x: segue::api::upgrade::NodeProblem) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::NodeProblem) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::NodeProgressStatus as _; }
pin! { fn f(x: &segue::api::upgrade::NodeProgressStatus) { if let segue::api::upgrade::NodeProgressStatus { generation: a0, heading: a1, steps: a2, blocked: a3, finalized: a4 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<std::string::String>); is!(a2, std::vec::Vec<segue::api::upgrade::StepStatus>); is!(a3, std::option::Option<std::string::String>); is!(a4, bool); } } }
pin! { fn f(x: segue::api::upgrade::NodeProgressStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::NodeProgressStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::NodeRole as _; }
pin! { fn f(x: &segue::api::upgrade::NodeRole) { if let segue::api::upgrade::NodeRole::Master = x { } } }
pin! { fn f(x: &segue::api::upgrade::NodeRole) { if let segue::api::upgrade::NodeRole::Secondary = x { } } }
pin! { fn f(x: &segue::api::upgrade::NodeRole) { if let segue::api::upgrade::NodeRole::Witness = x { } } }
pin! { fn f(x: &segue::api::upgrade::NodeRole) { if let segue::api::upgrade::NodeRole::Unknown = x { } } }
pin! { fn f(x: &segue::api::upgrade::NodeRole) { match *x { segue::api::upgrade::NodeRole::Master { .. } => {} segue::api::upgrade::NodeRole::Secondary { .. } => {} segue::api::upgrade::NodeRole::Witness { .. } => {} segue::api::upgrade::NodeRole::Unknown { .. } => {} } } }
pin! { fn f(x: segue::api::upgrade::NodeRole) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::NodeRole) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::PROBLEMS_MAX as _; }
pin! { const _: usize = segue::api::upgrade::PROBLEMS_MAX; }
pin! { use segue::api::upgrade::PastTransactionStatus as _; }
pin! { fn f(x: &segue::api::upgrade::PastTransactionStatus) { if let segue::api::upgrade::PastTransactionStatus { id: a0, from: a1, to: a2, phase: a3, reason: a4, at_ms: a5 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::string::String); is!(a4, std::option::Option<std::string::String>); is!(a5, u64); } } }
pin! { fn f(x: segue::api::upgrade::PastTransactionStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::PastTransactionStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::PauseStatus as _; }
pin! { fn f(x: &segue::api::upgrade::PauseStatus) { if let segue::api::upgrade::PauseStatus { node: a0, cause: a1, why: a2, advice: a3 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::string::String); } } }
pin! { fn f(x: segue::api::upgrade::PauseStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::PauseStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::PendingStatus as _; }
pin! { fn f(x: &segue::api::upgrade::PendingStatus) { if let segue::api::upgrade::PendingStatus { id: a0, node: a1, step: a2, attempt: a3, claimed: a4, waits_for: a5, asked_at_ms: a6, deadline_ms: a7 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, u32); is!(a4, bool); is!(a5, std::option::Option<std::string::String>); is!(a6, u64); is!(a7, u64); } } }
pin! { fn f(x: segue::api::upgrade::PendingStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::PendingStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::PlanStatus as _; }
pin! { fn f(x: &segue::api::upgrade::PlanStatus) { if let segue::api::upgrade::PlanStatus { from: a0, to: a1, batches: a2, master: a3, shards: a4, managers: a5, apart: a6, modules: a7, no_return_after: a8, absences_ms: a9, steps: a10 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, std::vec::Vec<std::vec::Vec<std::string::String>>); is!(a3, std::string::String); is!(a4, std::vec::Vec<segue::api::upgrade::PlannedShard>); is!(a5, std::vec::Vec<std::string::String>); is!(a6, std::vec::Vec<std::string::String>); is!(a7, std::vec::Vec<std::string::String>); is!(a8, std::option::Option<std::string::String>); is!(a9, std::collections::BTreeMap<std::string::String, u64>); is!(a10, std::vec::Vec<segue::api::upgrade::PlannedStep>); } } }
pin! { fn f(x: segue::api::upgrade::PlanStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::PlanStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::PlannedShard as _; }
pin! { fn f(x: &segue::api::upgrade::PlannedShard) { if let segue::api::upgrade::PlannedShard { shard: a0, master: a1, replicas: a2, lacks_spare: a3, lacks_spare_ms: a4 } = x { is!(a0, u32); is!(a1, std::string::String); is!(a2, std::vec::Vec<std::string::String>); is!(a3, bool); is!(a4, std::option::Option<u64>); } } }
pin! { fn f(x: segue::api::upgrade::PlannedShard) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::PlannedShard) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::PlannedStep as _; }
pin! { fn f(x: &segue::api::upgrade::PlannedStep) { if let segue::api::upgrade::PlannedStep { node: a0, step: a1, does: a2 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::string::String); is!(a2, std::string::String); } } }
pin! { fn f(x: segue::api::upgrade::PlannedStep) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::PlannedStep) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::RehearsalStatus as _; }
pin! { fn f(x: &segue::api::upgrade::RehearsalStatus) { if let segue::api::upgrade::RehearsalStatus { at_ms: a0, release: a1, keys: a2, differences: a3, losses: a4 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, u64); is!(a3, u64); is!(a4, u64); } } }
pin! { fn f(x: segue::api::upgrade::RehearsalStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::RehearsalStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::Replication as _; }
pin! { fn f(x: &segue::api::upgrade::Replication) { if let segue::api::upgrade::Replication { at_ms: a0, offset: a1, lag_bytes: a2, source: a3, link: a4 } = x { is!(a0, u64); is!(a1, u64); is!(a2, std::option::Option<u64>); is!(a3, std::option::Option<std::string::String>); is!(a4, std::option::Option<segue::api::upgrade::LinkState>); } } }
pin! { fn f(x: segue::api::upgrade::Replication) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::Replication) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::StepState as _; }
pin! { fn f(x: &segue::api::upgrade::StepState) { if let segue::api::upgrade::StepState::Done = x { } } }
pin! { fn f(x: &segue::api::upgrade::StepState) { if let segue::api::upgrade::StepState::Pending = x { } } }
pin! { fn f(x: &segue::api::upgrade::StepState) { if let segue::api::upgrade::StepState::Ahead = x { } } }
pin! { fn f(x: &segue::api::upgrade::StepState) { match *x { segue::api::upgrade::StepState::Done { .. } => {} segue::api::upgrade::StepState::Pending { .. } => {} segue::api::upgrade::StepState::Ahead { .. } => {} } } }
pin! { fn f(x: segue::api::upgrade::StepState) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::StepState) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::StepStatus as _; }
pin! { fn f(x: &segue::api::upgrade::StepStatus) { if let segue::api::upgrade::StepStatus { step: a0, state: a1 } = x { is!(a0, std::string::String); is!(a1, segue::api::upgrade::StepState); } } }
pin! { fn f(x: segue::api::upgrade::StepStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::StepStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::TransactionStatus as _; }
pin! { fn f(x: &segue::api::upgrade::TransactionStatus) { if let segue::api::upgrade::TransactionStatus { id: a0, from: a1, to: a2, phase: a3, reason: a4, over: a5, started_at_ms: a6, batches: a7, paused: a8, pending: a9, losses: a10, rollback_only: a11, longest_pause_ms: a12, snapshots: a13, snapshot: a14, until_ms: a15, steps_done: a16, steps_ahead: a17, left_ms: a18, left_is_at_least: a19, next: a20, codes: a21 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::string::String); is!(a4, std::option::Option<std::string::String>); is!(a5, bool); is!(a6, u64); is!(a7, std::vec::Vec<std::vec::Vec<std::string::String>>); is!(a8, std::option::Option<segue::api::upgrade::PauseStatus>); is!(a9, std::vec::Vec<segue::api::upgrade::PendingStatus>); is!(a10, u64); is!(a11, u64); is!(a12, std::option::Option<u64>); is!(a13, std::vec::Vec<std::string::String>); is!(a14, std::option::Option<std::string::String>); is!(a15, std::option::Option<u64>); is!(a16, u64); is!(a17, u64); is!(a18, std::option::Option<u64>); is!(a19, bool); is!(a20, std::option::Option<std::string::String>); is!(a21, std::option::Option<segue::api::code::Codes>); } } }
pin! { fn f(x: segue::api::upgrade::TransactionStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::TransactionStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::UpgradeNode as _; }
pin! { fn f(x: &segue::api::upgrade::UpgradeNode) { if let segue::api::upgrade::UpgradeNode { id: a0, store: a1, release: a2, role: a3, in_sync: a4, reachable: a5, behind_bytes: a6, shard: a7, sidecar: a8, part: a9, follows: a10, problems: a11, rehearsal: a12, replication: a13 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, segue::api::upgrade::NodeRole); is!(a4, bool); is!(a5, bool); is!(a6, std::option::Option<u64>); is!(a7, std::option::Option<u32>); is!(a8, std::string::String); is!(a9, std::option::Option<segue::api::upgrade::NodeProgressStatus>); is!(a10, std::option::Option<std::string::String>); is!(a11, std::vec::Vec<segue::api::upgrade::NodeProblem>); is!(a12, std::option::Option<segue::api::upgrade::RehearsalStatus>); is!(a13, std::option::Option<segue::api::upgrade::Replication>); } } }
pin! { fn f(x: segue::api::upgrade::UpgradeNode) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::api::upgrade::UpgradeNode) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::api::upgrade::UpgradeStatus as _; }
pin! { fn f(x: &segue::api::upgrade::UpgradeStatus) { if let segue::api::upgrade::UpgradeStatus { node: a0, at_ms: a1, mesh: a2, format_level: a3, nodes: a4, transaction: a5, managers: a6, history: a7, journal: a8, translations: a9, rehearsal: a10 } = x { is!(a0, std::string::String); is!(a1, u64); is!(a2, segue::api::upgrade::MeshStatus); is!(a3, u32); is!(a4, std::vec::Vec<segue::api::upgrade::UpgradeNode>); is!(a5, std::option::Option<segue::api::upgrade::TransactionStatus>); is!(a6, std::vec::Vec<std::string::String>); is!(a7, std::vec::Vec<segue::api::upgrade::PastTransactionStatus>); is!(a8, std::vec::Vec<segue::api::upgrade::JournalLine>); is!(a9, std::vec::Vec<segue::api::TranslationAuditEntry>); is!(a10, std::option::Option<segue::api::upgrade::RehearsalStatus>); } } }
pin! { fn f(x: segue::api::upgrade::UpgradeStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { x } }
pin! { fn f(x: segue_api::facts::FullStatus) -> impl std::convert::From<segue::api::upgrade::UpgradeStatus> { x } }
pin! { fn f<'de>(x: segue::api::upgrade::UpgradeStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::atomic_file as _; }
pin! { use segue::atomic_file::read_json as _; }
pin! { fn f<T>(a0: &std::path::Path) -> std::io::Result<std::option::Option<T>> where T: serde::de::DeserializeOwned { segue::atomic_file::read_json::<T>(a0) } }
pin! { use segue::atomic_file::read_json_or_log as _; }
pin! { fn f<T>(a0: &std::path::Path, a1: &str) -> std::option::Option<T> where T: serde::de::DeserializeOwned { segue::atomic_file::read_json_or_log::<T>(a0, a1) } }
pin! { use segue::atomic_file::remove as _; }
pin! { fn f(a0: &std::path::Path) -> std::io::Result<()> { segue::atomic_file::remove(a0) } }
pin! { use segue::atomic_file::write as _; }
pin! { fn f(a0: &std::path::Path, a1: &std::path::Path, a2: &[u8]) -> std::io::Result<std::fs::File> { segue::atomic_file::write(a0, a1, a2) } }
pin! { use segue::atomic_file::write_json as _; }
pin! { fn f(a0: &std::path::Path, a1: &std::path::Path, a2: &impl serde::Serialize) -> std::io::Result<()> { segue::atomic_file::write_json(a0, a1, a2) } }
pin! { use segue::atomic_file::write_json_unsynced as _; }
pin! { fn f(a0: &std::path::Path, a1: &std::path::Path, a2: &impl serde::Serialize) -> std::io::Result<()> { segue::atomic_file::write_json_unsynced(a0, a1, a2) } }
pin! { use segue::boot_time as _; }
pin! { use segue::boot_time::id as _; }
pin! { fn f() -> std::option::Option<std::string::String> { segue::boot_time::id() } }
pin! { use segue::boot_time::now as _; }
pin! { fn f() -> std::time::Duration { segue::boot_time::now() } }
pin! { use segue::bytes as _; }
pin! { use segue::cli as _; }
pin! { use segue::cli::AdminAddress as _; }
pin! { fn f(x: &segue::cli::AdminAddress) { if let segue::cli::AdminAddress::Tcp(a0) = x { is!(a0, segue::config::StoreAddress); } } }
pin! { fn f(x: &segue::cli::AdminAddress) { if let segue::cli::AdminAddress::Unix(a0) = x { is!(a0, std::path::PathBuf); } } }
pin! { fn f(x: &segue::cli::AdminAddress) { match *x { segue::cli::AdminAddress::Tcp { .. } => {} segue::cli::AdminAddress::Unix { .. } => {} } } }
pin! { fn f(x: segue::cli::AdminAddress) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::str::FromStr<Err = <segue::config::StoreAddress as std::str::FromStr>::Err> + std::fmt::Display { x } }
pin! { use segue::cli::AdminArgs as _; }
pin! { fn f(x: &segue::cli::AdminArgs) { if let segue::cli::AdminArgs { admin: a0, config: a1, token_file: a2 } = x { is!(a0, std::option::Option<segue::cli::AdminAddress>); is!(a1, std::option::Option<std::path::PathBuf>); is!(a2, std::option::Option<std::path::PathBuf>); } } }
pin! { fn f(x: segue::cli::AdminArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::AuditArgs as _; }
pin! { fn f(x: &segue::cli::AuditArgs) { if let segue::cli::AuditArgs { admin: a0, since: a1, json: a2 } = x { is!(a0, segue::cli::AdminArgs); is!(a1, std::option::Option<std::time::Duration>); is!(a2, bool); } } }
pin! { fn f(x: segue::cli::AuditArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::CheckArgs as _; }
pin! { fn f(x: &segue::cli::CheckArgs) { if let segue::cli::CheckArgs { config: a0, live: a1, to: a2, json: a3 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, bool); is!(a2, std::option::Option<segue_core::Release>); is!(a3, bool); } } }
pin! { fn f(x: segue::cli::CheckArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::Cli as _; }
pin! { fn f(x: &segue::cli::Cli) { if let segue::cli::Cli { command: a0 } = x { is!(a0, segue::cli::Command); } } }
pin! { fn f(x: segue::cli::Cli) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::Parser + clap::CommandFactory + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::Command as _; }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Deploy(a0) = x { is!(a0, segue::cli::deploy::DeployArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Remove(a0) = x { is!(a0, segue::cli::deploy::RemoveArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Ui(a0) = x { is!(a0, segue::cli::deploy::UiArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Init(a0) = x { is!(a0, segue::cli::init::InitArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Run(a0) = x { is!(a0, segue::cli::RunArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Check(a0) = x { is!(a0, segue::cli::CheckArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Status(a0) = x { is!(a0, segue::cli::StatusArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Losses(a0) = x { is!(a0, segue::cli::LossesArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Tap(a0) = x { is!(a0, segue::cli::tap::TapArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Audit(a0) = x { is!(a0, segue::cli::AuditArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Translate(a0) = x { is!(a0, segue::cli::TranslateArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Rehearse(a0) = x { is!(a0, segue::cli::rehearse::RehearseArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Upgrade(a0) = x { is!(a0, segue::cli::upgrade::UpgradeArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Intercept(a0) = x { is!(a0, segue::cli::intercept::InterceptArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Convert(a0) = x { is!(a0, segue::cli::ConvertArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Prepare(a0) = x { is!(a0, segue::cli::container::PrepareArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Inject(a0) = x { is!(a0, segue::cli::container::inject::InjectArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Ready(a0) = x { is!(a0, segue::cli::container::ReadyArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::HandOver(a0) = x { is!(a0, segue::cli::container::HandOverArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Verdicts(a0) = x { is!(a0, segue::cli::VerdictsArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Protocol(a0) = x { is!(a0, segue::cli::protocol::ProtocolArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Leave(a0) = x { is!(a0, segue::cli::leave::LeaveArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Sample(a0) = x { is!(a0, segue::cli::sample::SampleArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Completions(a0) = x { is!(a0, segue::cli::manual::CompletionsArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Man(a0) = x { is!(a0, segue::cli::manual::ManArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::SendLater(a0) = x { is!(a0, segue::cli::SendLaterArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Host(a0) = x { is!(a0, segue::cli::ConfigArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::SetUpPod(a0) = x { is!(a0, segue::cli::container::SetUpPodArgs); } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Remote = x { } } }
pin! { fn f(x: &segue::cli::Command) { if let segue::cli::Command::Hook(a0) = x { is!(a0, segue::cli::host::HookArgs); } } }
pin! { fn f(x: &segue::cli::Command) { match *x { segue::cli::Command::Deploy { .. } => {} segue::cli::Command::Remove { .. } => {} segue::cli::Command::Ui { .. } => {} segue::cli::Command::Init { .. } => {} segue::cli::Command::Run { .. } => {} segue::cli::Command::Check { .. } => {} segue::cli::Command::Status { .. } => {} segue::cli::Command::Losses { .. } => {} segue::cli::Command::Tap { .. } => {} segue::cli::Command::Audit { .. } => {} segue::cli::Command::Translate { .. } => {} segue::cli::Command::Rehearse { .. } => {} segue::cli::Command::Upgrade { .. } => {} segue::cli::Command::Intercept { .. } => {} segue::cli::Command::Convert { .. } => {} segue::cli::Command::Prepare { .. } => {} segue::cli::Command::Inject { .. } => {} segue::cli::Command::Ready { .. } => {} segue::cli::Command::HandOver { .. } => {} segue::cli::Command::Verdicts { .. } => {} segue::cli::Command::Protocol { .. } => {} segue::cli::Command::Leave { .. } => {} segue::cli::Command::Sample { .. } => {} segue::cli::Command::Completions { .. } => {} segue::cli::Command::Man { .. } => {} segue::cli::Command::SendLater { .. } => {} segue::cli::Command::Host { .. } => {} segue::cli::Command::SetUpPod { .. } => {} segue::cli::Command::Remote { .. } => {} segue::cli::Command::Hook { .. } => {} } } }
pin! { fn f<'this>(a0: &'this segue::cli::Command) -> std::option::Option<&'this std::path::Path> { <segue::cli::Command>::config_file(a0) } }
pin! { fn f(x: segue::cli::Command) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Subcommand { x } }
pin! { use segue::cli::ConfigArgs as _; }
pin! { fn f(x: &segue::cli::ConfigArgs) { if let segue::cli::ConfigArgs { config: a0 } = x { is!(a0, std::path::PathBuf); } } }
pin! { fn f(x: segue::cli::ConfigArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::ConvertArgs as _; }
pin! { fn f(x: &segue::cli::ConvertArgs) { if let segue::cli::ConvertArgs { to: a0, from: a1, loss: a2, modules: a3, databases: a4, renamed: a5, json: a6, input: a7, output: a8 } = x { is!(a0, segue_core::Release); is!(a1, std::option::Option<segue_core::Release>); is!(a2, segue::cli::LossChoice); is!(a3, std::vec::Vec<std::string::String>); is!(a4, std::option::Option<u64>); is!(a5, std::vec::Vec<(std::string::String, std::string::String)>); is!(a6, bool); is!(a7, std::path::PathBuf); is!(a8, std::path::PathBuf); } } }
pin! { fn f(x: segue::cli::ConvertArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::Exit as _; }
pin! { fn f(x: &segue::cli::Exit) { if let segue::cli::Exit::Failed = x { } } }
pin! { fn f(x: &segue::cli::Exit) { if let segue::cli::Exit::Usage = x { } } }
pin! { fn f(x: &segue::cli::Exit) { if let segue::cli::Exit::Paused = x { } } }
pin! { fn f(x: &segue::cli::Exit) { if let segue::cli::Exit::Missed = x { } } }
pin! { fn f(x: &segue::cli::Exit) { if let segue::cli::Exit::TimedOut = x { } } }
pin! { fn f(x: &segue::cli::Exit) { match *x { segue::cli::Exit::Failed { .. } => {} segue::cli::Exit::Usage { .. } => {} segue::cli::Exit::Paused { .. } => {} segue::cli::Exit::Missed { .. } => {} segue::cli::Exit::TimedOut { .. } => {} } } }
pin! { fn f(x: segue::cli::Exit) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::cli::Failure as _; }
pin! { fn f(x: &segue::cli::Failure) { if let segue::cli::Failure { exit: a0, message: a1 } = x { is!(a0, segue::cli::Exit); is!(a1, std::string::String); } } }
pin! { fn f(a0: impl std::fmt::Display) -> segue::cli::Failure { <segue::cli::Failure>::failed(a0) } }
pin! { fn f<'this>(a0: &'this segue::cli::Failure) -> std::process::ExitCode { <segue::cli::Failure>::report(a0) } }
pin! { fn f(x: segue::cli::Failure) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::convert::From<segue::intercept::InterceptError> + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::convert::From<segue::config::ConfigError> + std::convert::From<segue_ops::Error> { x } }
pin! { use segue::cli::LossChoice as _; }
pin! { fn f(x: &segue::cli::LossChoice) { if let segue::cli::LossChoice::Refuse = x { } } }
pin! { fn f(x: &segue::cli::LossChoice) { if let segue::cli::LossChoice::Degrade = x { } } }
pin! { fn f(x: &segue::cli::LossChoice) { match *x { segue::cli::LossChoice::Refuse { .. } => {} segue::cli::LossChoice::Degrade { .. } => {} } } }
pin! { fn f(x: segue::cli::LossChoice) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + clap::ValueEnum { x } }
pin! { fn f(x: segue_core::LossPolicy) -> impl std::convert::From<segue::cli::LossChoice> { x } }
pin! { use segue::cli::LossesArgs as _; }
pin! { fn f(x: &segue::cli::LossesArgs) { if let segue::cli::LossesArgs { admin: a0, json: a1 } = x { is!(a0, segue::cli::AdminArgs); is!(a1, bool); } } }
pin! { fn f(x: segue::cli::LossesArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::ModeChoice as _; }
pin! { fn f(x: &segue::cli::ModeChoice) { if let segue::cli::ModeChoice::Set(a0) = x { is!(a0, segue_core::Mode); } } }
pin! { fn f(x: &segue::cli::ModeChoice) { if let segue::cli::ModeChoice::Inherit = x { } } }
pin! { fn f(x: &segue::cli::ModeChoice) { match *x { segue::cli::ModeChoice::Set { .. } => {} segue::cli::ModeChoice::Inherit { .. } => {} } } }
pin! { fn f(x: segue::cli::ModeChoice) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue::cli::RunArgs as _; }
pin! { fn f(x: &segue::cli::RunArgs) { if let segue::cli::RunArgs { config: a0, takeover: a1, pod: a2 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, bool); is!(a2, segue::cli::container::server::PodArgs); } } }
pin! { fn f<'this>(a0: &'this segue::cli::RunArgs, a1: bool) -> std::result::Result<bool, segue::cli::Failure> { <segue::cli::RunArgs>::lacks_config(a0, a1) } }
pin! { fn f(x: segue::cli::RunArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::SendLaterArgs as _; }
pin! { fn f(x: &segue::cli::SendLaterArgs) { if let segue::cli::SendLaterArgs { time_ms: a0, text: a1, tls_host: a2, certificate: a3, key: a4, ca: a5, verify_name: a6 } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<std::path::PathBuf>); is!(a4, std::option::Option<std::path::PathBuf>); is!(a5, std::option::Option<std::path::PathBuf>); is!(a6, bool); } } }
pin! { fn f(x: segue::cli::SendLaterArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + clap::FromArgMatches + clap::Args + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue::cli::StatusArgs as _; }
pin! { fn f(x: &segue::cli::StatusArgs) { if let segue::cli::StatusArgs { admin: a0, json: a1, watch: a2, details: a3 } = x { is!(a0, segue::cli::AdminArgs); is!(a1, bool); is!(a2, bool); is!(a3, bool); } } }
pin! { fn f(x: segue::cli::StatusArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::Terminal as _; }
pin! { fn f(x: &segue::cli::Terminal) { if let segue::cli::Terminal { draws: a0, colors: a1 } = x { is!(a0, bool); is!(a1, bool); } } }
pin! { fn f(a0: std::option::Option<&std::ffi::OsStr>, a1: std::option::Option<&std::ffi::OsStr>) -> segue::cli::Terminal { <segue::cli::Terminal>::of(a0, a1) } }
pin! { fn f(x: segue::cli::Terminal) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::cli::TranslateArgs as _; }
pin! { fn f(x: &segue::cli::TranslateArgs) { if let segue::cli::TranslateArgs { mode: a0, loss: a1, reason: a2, time: a3, force: a4, all: a5, without_rule: a6, peer: a7, json: a8, admin: a9 } = x { is!(a0, segue::cli::ModeChoice); is!(a1, std::option::Option<segue::cli::LossChoice>); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<std::time::Duration>); is!(a4, bool); is!(a5, bool); is!(a6, std::vec::Vec<std::string::String>); is!(a7, std::option::Option<std::string::String>); is!(a8, bool); is!(a9, segue::cli::AdminArgs); } } }
pin! { fn f(x: segue::cli::TranslateArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::VerdictsArgs as _; }
pin! { fn f(x: &segue::cli::VerdictsArgs) { if let segue::cli::VerdictsArgs { protocol: a0, from: a1, to: a2, json: a3 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<segue_core::Release>); is!(a2, std::option::Option<segue_core::Release>); is!(a3, bool); } } }
pin! { fn f(x: segue::cli::VerdictsArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::audit as _; }
pin! { use segue::cli::audit::run as _; }
pin! { async fn f(a0: &segue::cli::AuditArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::audit::run(a0).await } }
pin! { use segue::cli::check as _; }
pin! { use segue::cli::check::run as _; }
pin! { async fn f(a0: &std::path::Path, a1: &[segue::config::KnownProtocol<'_>], a2: bool) -> std::result::Result<(), segue::cli::Failure> { segue::cli::check::run(a0, a1, a2).await } }
pin! { use segue::cli::container as _; }
pin! { use segue::cli::container::HandOverArgs as _; }
pin! { fn f(x: &segue::cli::container::HandOverArgs) { if let segue::cli::container::HandOverArgs { to: a0, timeout: a1, log: a2, command: a3, target: a4 } = x { is!(a0, std::option::Option<segue::config::StoreAddress>); is!(a1, std::time::Duration); is!(a2, std::option::Option<std::path::PathBuf>); is!(a3, std::vec::Vec<std::ffi::OsString>); is!(a4, segue::cli::container::TargetArgs); } } }
pin! { fn f(x: segue::cli::container::HandOverArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::PrepareArgs as _; }
pin! { fn f(x: &segue::cli::container::PrepareArgs) { if let segue::cli::container::PrepareArgs { dir: a0, program: a1, loss: a2, modules: a3, only: a4, command: a5 } = x { is!(a0, std::path::PathBuf); is!(a1, std::option::Option<std::path::PathBuf>); is!(a2, std::option::Option<segue::cli::LossChoice>); is!(a3, std::option::Option<std::vec::Vec<std::string::String>>); is!(a4, bool); is!(a5, std::vec::Vec<std::ffi::OsString>); } } }
pin! { fn f(x: segue::cli::container::PrepareArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::ReadyArgs as _; }
pin! { fn f(x: &segue::cli::container::ReadyArgs) { if let segue::cli::container::ReadyArgs { reason_file: a0, target: a1 } = x { is!(a0, std::option::Option<std::path::PathBuf>); is!(a1, segue::cli::container::TargetArgs); } } }
pin! { fn f(x: segue::cli::container::ReadyArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::SetUpPodArgs as _; }
pin! { fn f(x: &segue::cli::container::SetUpPodArgs) { if let segue::cli::container::SetUpPodArgs { dir: a0, intercept: a1 } = x { is!(a0, std::path::PathBuf); is!(a1, std::option::Option<u16>); } } }
pin! { fn f(x: segue::cli::container::SetUpPodArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::TargetArgs as _; }
pin! { fn f(x: &segue::cli::container::TargetArgs) { if let segue::cli::container::TargetArgs { config: a0, server: a1 } = x { is!(a0, std::option::Option<std::path::PathBuf>); is!(a1, segue::cli::container::server::ServerArgs); } } }
pin! { fn f(x: segue::cli::container::TargetArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::hand_over as _; }
pin! { async fn f(a0: &segue::cli::container::HandOverArgs, a1: &[segue::config::KnownProtocol<'_>], a2: segue_container::Environment<'_>) -> std::result::Result<(), segue::cli::Failure> { segue::cli::container::hand_over(a0, a1, a2).await } }
pin! { use segue::cli::container::inject as _; }
pin! { use segue::cli::container::inject::InjectArgs as _; }
pin! { fn f(x: &segue::cli::container::inject::InjectArgs) { if let segue::cli::container::inject::InjectArgs { image: a0, mode: a1, api_version: a2, manifests: a3 } = x { is!(a0, std::string::String); is!(a1, segue::cli::container::inject::Mode); is!(a2, std::string::String); is!(a3, std::option::Option<std::path::PathBuf>); } } }
pin! { fn f(x: segue::cli::container::inject::InjectArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::inject::Mode as _; }
pin! { fn f(x: &segue::cli::container::inject::Mode) { if let segue::cli::container::inject::Mode::Intercept = x { } } }
pin! { fn f(x: &segue::cli::container::inject::Mode) { if let segue::cli::container::inject::Mode::Front = x { } } }
pin! { fn f(x: &segue::cli::container::inject::Mode) { match *x { segue::cli::container::inject::Mode::Intercept { .. } => {} segue::cli::container::inject::Mode::Front { .. } => {} } } }
pin! { fn f(x: segue::cli::container::inject::Mode) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + clap::ValueEnum { x } }
pin! { use segue::cli::container::inject::run as _; }
pin! { fn f(a0: &segue::cli::container::inject::InjectArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::container::inject::run(a0) } }
pin! { use segue::cli::container::prepare as _; }
pin! { async fn f(a0: &segue::cli::container::PrepareArgs, a1: segue_container::Environment<'_>) -> std::result::Result<(), segue::cli::Failure> { segue::cli::container::prepare(a0, a1).await } }
pin! { use segue::cli::container::ready as _; }
pin! { async fn f(a0: &segue::cli::container::ReadyArgs, a1: &[segue::config::KnownProtocol<'_>], a2: segue_container::Environment<'_>) -> std::result::Result<(), segue::cli::Failure> { segue::cli::container::ready(a0, a1, a2).await } }
pin! { use segue::cli::container::server as _; }
pin! { use segue::cli::container::server::PodArgs as _; }
pin! { fn f(x: &segue::cli::container::server::PodArgs) { if let segue::cli::container::server::PodArgs { server: a0, state_dir: a1, front: a2, command: a3 } = x { is!(a0, segue::cli::container::server::ServerArgs); is!(a1, std::option::Option<std::path::PathBuf>); is!(a2, std::option::Option<std::net::IpAddr>); is!(a3, std::vec::Vec<std::ffi::OsString>); } } }
pin! { fn f<'this>(a0: &'this segue::cli::container::server::PodArgs, a1: segue_container::Environment<'_>) -> std::result::Result<std::path::PathBuf, segue::cli::Failure> { <segue::cli::container::server::PodArgs>::write_config(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::cli::container::server::PodArgs, a1: &segue::config::Config, a2: &std::path::Path) -> std::result::Result<(), segue::cli::Failure> { <segue::cli::container::server::PodArgs>::start_front(a0, a1, a2) } }
pin! { fn f(x: segue::cli::container::server::PodArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::server::ServerArgs as _; }
pin! { fn f(x: &segue::cli::container::server::ServerArgs) { if let segue::cli::container::server::ServerArgs { store: a0, user: a1, password_file: a2 } = x { is!(a0, std::option::Option<segue::config::StoreAddress>); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::path::PathBuf>); } } }
pin! { fn f(x: segue::cli::container::server::ServerArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::container::set_up_pod as _; }
pin! { fn f(a0: &segue::cli::container::SetUpPodArgs, a1: &std::path::Path) -> std::result::Result<(), segue::cli::Failure> { segue::cli::container::set_up_pod(a0, a1) } }
pin! { use segue::cli::convert as _; }
pin! { use segue::cli::convert::run as _; }
pin! { async fn f(a0: &segue::cli::ConvertArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::convert::run(a0).await } }
pin! { use segue::cli::deploy as _; }
pin! { use segue::cli::deploy::DeployArgs as _; }
pin! { fn f(x: &segue::cli::deploy::DeployArgs) { if let segue::cli::deploy::DeployArgs { store: a0, ssh: a1, cluster: a2, username: a3, password_file: a4, program: a5, witness: a6, binary: a7, dry_run: a8, yes: a9, json: a10 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<std::string::String>); is!(a4, std::option::Option<std::path::PathBuf>); is!(a5, std::option::Option<std::string::String>); is!(a6, std::option::Option<std::string::String>); is!(a7, std::option::Option<std::path::PathBuf>); is!(a8, bool); is!(a9, bool); is!(a10, bool); } } }
pin! { fn f(x: segue::cli::deploy::DeployArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::deploy::RemoveArgs as _; }
pin! { fn f(x: &segue::cli::deploy::RemoveArgs) { if let segue::cli::deploy::RemoveArgs { cluster: a0, full_sync: a1, yes: a2, json: a3 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, bool); is!(a2, bool); is!(a3, bool); } } }
pin! { fn f(x: segue::cli::deploy::RemoveArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::deploy::UiArgs as _; }
pin! { fn f(x: &segue::cli::deploy::UiArgs) { if let segue::cli::deploy::UiArgs { cluster: a0, node: a1, port: a2 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<u16>); } } }
pin! { fn f(x: segue::cli::deploy::UiArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::deploy::answer as _; }
pin! { async fn f() -> std::result::Result<(), segue::cli::Failure> { segue::cli::deploy::answer().await } }
pin! { use segue::cli::deploy::remove as _; }
pin! { async fn f(a0: segue::cli::deploy::RemoveArgs, a1: segue::cli::laptop::Operator) -> std::result::Result<(), segue::cli::Failure> { segue::cli::deploy::remove(a0, a1).await } }
pin! { use segue::cli::deploy::run as _; }
pin! { async fn f(a0: segue::cli::deploy::DeployArgs, a1: segue::cli::laptop::Operator, a2: std::path::PathBuf) -> std::result::Result<(), segue::cli::Failure> { segue::cli::deploy::run(a0, a1, a2).await } }
pin! { use segue::cli::deploy::ui as _; }
pin! { async fn f(a0: &segue::cli::deploy::UiArgs, a1: &segue::cli::laptop::Operator) -> std::result::Result<(), segue::cli::Failure> { segue::cli::deploy::ui(a0, a1).await } }
pin! { use segue::cli::host as _; }
pin! { use segue::cli::host::HookArgs as _; }
pin! { fn f(x: &segue::cli::host::HookArgs) { if let segue::cli::host::HookArgs { words: a0 } = x { is!(a0, std::vec::Vec<std::string::String>); } } }
pin! { fn f(x: segue::cli::host::HookArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::host::hook as _; }
pin! { async fn f(a0: &segue::cli::host::HookArgs, a1: impl std::ops::Fn(&str) -> std::option::Option<std::string::String>) -> anyhow::Result<(), segue::cli::Failure> { segue::cli::host::hook(a0, a1).await } }
pin! { use segue::cli::host::run as _; }
pin! { async fn f(a0: &segue::cli::ConfigArgs, a1: &[segue::config::KnownProtocol<'_>]) -> anyhow::Result<(), segue::cli::Failure> { segue::cli::host::run(a0, a1).await } }
pin! { use segue::cli::init as _; }
pin! { use segue::cli::init::InitArgs as _; }
pin! { fn f(x: &segue::cli::init::InitArgs) { if let segue::cli::init::InitArgs { store: a0, username: a1, password_file: a2, sentinel_password_file: a3, tls: a4, out: a5, program: a6, systemd: a7, hooks: a8, store_user: a9, links: a10, witness: a11, ports: a12, renew: a13, json: a14 } = x { is!(a0, std::option::Option<segue::config::StoreAddress>); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::path::PathBuf>); is!(a3, std::option::Option<std::path::PathBuf>); is!(a4, segue::cli::init::TlsArgs); is!(a5, std::path::PathBuf); is!(a6, std::option::Option<std::string::String>); is!(a7, bool); is!(a8, std::vec::Vec<segue_ops::init::hooks::Hook>); is!(a9, std::option::Option<std::string::String>); is!(a10, bool); is!(a11, std::option::Option<std::string::String>); is!(a12, std::option::Option<u16>); is!(a13, bool); is!(a14, bool); } } }
pin! { fn f(x: segue::cli::init::InitArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::init::TlsArgs as _; }
pin! { fn f(x: &segue::cli::init::TlsArgs) { if let segue::cli::init::TlsArgs { tls_ca: a0, tls_certificate: a1, tls_key: a2 } = x { is!(a0, std::option::Option<std::path::PathBuf>); is!(a1, std::option::Option<std::path::PathBuf>); is!(a2, std::option::Option<std::path::PathBuf>); } } }
pin! { fn f(x: segue::cli::init::TlsArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::init::run as _; }
pin! { async fn f(a0: &segue::cli::init::InitArgs, a1: &[segue::config::KnownProtocol<'_>], a2: bool) -> std::result::Result<(), segue::cli::Failure> { segue::cli::init::run(a0, a1, a2).await } }
pin! { use segue::cli::intercept as _; }
pin! { use segue::cli::intercept::InstallArgs as _; }
pin! { fn f(x: &segue::cli::intercept::InstallArgs) { if let segue::cli::intercept::InstallArgs { config: a0, json: a1 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, bool); } } }
pin! { fn f(x: segue::cli::intercept::InstallArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::intercept::InterceptArgs as _; }
pin! { fn f(x: &segue::cli::intercept::InterceptArgs) { if let segue::cli::intercept::InterceptArgs { command: a0 } = x { is!(a0, segue::cli::intercept::InterceptCommand); } } }
pin! { fn f(x: segue::cli::intercept::InterceptArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::intercept::InterceptCommand as _; }
pin! { fn f(x: &segue::cli::intercept::InterceptCommand) { if let segue::cli::intercept::InterceptCommand::Show(a0) = x { is!(a0, segue::cli::intercept::ShowArgs); } } }
pin! { fn f(x: &segue::cli::intercept::InterceptCommand) { if let segue::cli::intercept::InterceptCommand::Install(a0) = x { is!(a0, segue::cli::intercept::InstallArgs); } } }
pin! { fn f(x: &segue::cli::intercept::InterceptCommand) { if let segue::cli::intercept::InterceptCommand::Verify(a0) = x { is!(a0, segue::cli::intercept::VerifyArgs); } } }
pin! { fn f(x: &segue::cli::intercept::InterceptCommand) { if let segue::cli::intercept::InterceptCommand::Remove(a0) = x { is!(a0, segue::cli::intercept::RemoveArgs); } } }
pin! { fn f(x: &segue::cli::intercept::InterceptCommand) { if let segue::cli::intercept::InterceptCommand::Guard(a0) = x { is!(a0, segue::cli::ConfigArgs); } } }
pin! { fn f(x: &segue::cli::intercept::InterceptCommand) { match *x { segue::cli::intercept::InterceptCommand::Show { .. } => {} segue::cli::intercept::InterceptCommand::Install { .. } => {} segue::cli::intercept::InterceptCommand::Verify { .. } => {} segue::cli::intercept::InterceptCommand::Remove { .. } => {} segue::cli::intercept::InterceptCommand::Guard { .. } => {} } } }
pin! { fn f(x: segue::cli::intercept::InterceptCommand) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Subcommand { x } }
pin! { use segue::cli::intercept::RemoveArgs as _; }
pin! { fn f(x: &segue::cli::intercept::RemoveArgs) { if let segue::cli::intercept::RemoveArgs { config: a0, if_open: a1, json: a2 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, bool); is!(a2, bool); } } }
pin! { fn f(x: segue::cli::intercept::RemoveArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::intercept::ShowArgs as _; }
pin! { fn f(x: &segue::cli::intercept::ShowArgs) { if let segue::cli::intercept::ShowArgs { config: a0, json: a1 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, bool); } } }
pin! { fn f(x: segue::cli::intercept::ShowArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::intercept::VerifyArgs as _; }
pin! { fn f(x: &segue::cli::intercept::VerifyArgs) { if let segue::cli::intercept::VerifyArgs { config: a0, json: a1 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, bool); } } }
pin! { fn f(x: segue::cli::intercept::VerifyArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::intercept::run as _; }
pin! { fn f(a0: &segue::cli::intercept::InterceptArgs, a1: &[segue::config::KnownProtocol<'_>]) -> std::result::Result<(), segue::cli::Failure> { segue::cli::intercept::run(a0, a1) } }
pin! { use segue::cli::laptop as _; }
pin! { use segue::cli::laptop::Operator as _; }
pin! { fn f(x: &segue::cli::laptop::Operator) { if let segue::cli::laptop::Operator { user: a0, home: a1, clusters: a2, asks: a3, has_display: a4, terminal: a5 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::option::Option<std::path::PathBuf>); is!(a2, std::path::PathBuf); is!(a3, bool); is!(a4, bool); is!(a5, segue::cli::Terminal); } } }
pin! { fn f(x: segue::cli::laptop::Operator) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue::cli::laptop::Target as _; }
pin! { fn f(x: &segue::cli::laptop::Target) { if let segue::cli::laptop::Target { .. } = x { } } }
pin! { fn f(a0: &clap::ArgMatches, a1: &segue::cli::laptop::Operator) -> std::result::Result<std::option::Option<segue::cli::laptop::Target>, segue::cli::Failure> { <segue::cli::laptop::Target>::of(a0, a1) } }
pin! { async fn f(a0: segue::cli::laptop::Target, a1: &clap::ArgMatches, a2: &segue::cli::laptop::Operator) -> std::result::Result<(), segue::cli::Failure> { <segue::cli::laptop::Target>::run(a0, a1, a2).await } }
pin! { fn f(x: segue::cli::laptop::Target) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::cli::laptop::command as _; }
pin! { fn f() -> clap::Command { segue::cli::laptop::command() } }
pin! { use segue::cli::leave as _; }
pin! { use segue::cli::leave::LeaveArgs as _; }
pin! { fn f(x: &segue::cli::leave::LeaveArgs) { if let segue::cli::leave::LeaveArgs { config: a0, full_sync: a1, check: a2, json: a3 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, bool); is!(a2, bool); is!(a3, bool); } } }
pin! { fn f(x: segue::cli::leave::LeaveArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::leave::run as _; }
pin! { async fn f(a0: &segue::cli::leave::LeaveArgs, a1: &[segue::config::KnownProtocol<'_>]) -> std::result::Result<(), segue::cli::Failure> { segue::cli::leave::run(a0, a1).await } }
pin! { use segue::cli::live_check as _; }
pin! { use segue::cli::live_check::run as _; }
pin! { async fn f(a0: &std::path::Path, a1: &[segue::config::KnownProtocol<'_>], a2: std::option::Option<&std::ffi::OsStr>, a3: bool) -> std::result::Result<(), segue::cli::Failure> { segue::cli::live_check::run(a0, a1, a2, a3).await } }
pin! { use segue::cli::live_check::run_for as _; }
pin! { async fn f(a0: &std::path::Path, a1: &[segue::config::KnownProtocol<'_>], a2: std::option::Option<&std::ffi::OsStr>, a3: std::option::Option<&segue_core::Release>, a4: bool) -> std::result::Result<(), segue::cli::Failure> { segue::cli::live_check::run_for(a0, a1, a2, a3, a4).await } }
pin! { use segue::cli::losses as _; }
pin! { use segue::cli::losses::run as _; }
pin! { async fn f(a0: &segue::cli::LossesArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::losses::run(a0).await } }
pin! { use segue::cli::manual as _; }
pin! { use segue::cli::manual::CompletionsArgs as _; }
pin! { fn f(x: &segue::cli::manual::CompletionsArgs) { if let segue::cli::manual::CompletionsArgs { shell: a0 } = x { is!(a0, clap_complete::Shell); } } }
pin! { fn f(x: segue::cli::manual::CompletionsArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::manual::ManArgs as _; }
pin! { fn f(x: &segue::cli::manual::ManArgs) { if let segue::cli::manual::ManArgs { folder: a0 } = x { is!(a0, std::path::PathBuf); } } }
pin! { fn f(x: segue::cli::manual::ManArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::manual::complete as _; }
pin! { fn f(a0: &segue::cli::manual::CompletionsArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::manual::complete(a0) } }
pin! { use segue::cli::manual::write as _; }
pin! { fn f(a0: &segue::cli::manual::ManArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::manual::write(a0) } }
pin! { use segue::cli::protocol as _; }
pin! { use segue::cli::protocol::CheckArgs as _; }
pin! { fn f(x: &segue::cli::protocol::CheckArgs) { if let segue::cli::protocol::CheckArgs { file: a0, json: a1 } = x { is!(a0, std::string::String); is!(a1, bool); } } }
pin! { fn f(x: segue::cli::protocol::CheckArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::protocol::DecodeArgs as _; }
pin! { fn f(x: &segue::cli::protocol::DecodeArgs) { if let segue::cli::protocol::DecodeArgs { file: a0, capture: a1, release: a2, sender: a3, port: a4, json: a5 } = x { is!(a0, std::string::String); is!(a1, std::path::PathBuf); is!(a2, std::option::Option<segue_core::Release>); is!(a3, segue_core::Side); is!(a4, std::option::Option<u16>); is!(a5, bool); } } }
pin! { fn f(x: segue::cli::protocol::DecodeArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::protocol::DiffArgs as _; }
pin! { fn f(x: &segue::cli::protocol::DiffArgs) { if let segue::cli::protocol::DiffArgs { old: a0, new: a1, json: a2 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, bool); } } }
pin! { fn f(x: segue::cli::protocol::DiffArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::protocol::ProtocolArgs as _; }
pin! { fn f(x: &segue::cli::protocol::ProtocolArgs) { if let segue::cli::protocol::ProtocolArgs { command: a0 } = x { is!(a0, segue::cli::protocol::ProtocolCommand); } } }
pin! { fn f(x: segue::cli::protocol::ProtocolArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::protocol::ProtocolCommand as _; }
pin! { fn f(x: &segue::cli::protocol::ProtocolCommand) { if let segue::cli::protocol::ProtocolCommand::Check(a0) = x { is!(a0, segue::cli::protocol::CheckArgs); } } }
pin! { fn f(x: &segue::cli::protocol::ProtocolCommand) { if let segue::cli::protocol::ProtocolCommand::Show(a0) = x { is!(a0, segue::cli::protocol::ShowArgs); } } }
pin! { fn f(x: &segue::cli::protocol::ProtocolCommand) { if let segue::cli::protocol::ProtocolCommand::Diff(a0) = x { is!(a0, segue::cli::protocol::DiffArgs); } } }
pin! { fn f(x: &segue::cli::protocol::ProtocolCommand) { if let segue::cli::protocol::ProtocolCommand::Decode(a0) = x { is!(a0, segue::cli::protocol::DecodeArgs); } } }
pin! { fn f(x: &segue::cli::protocol::ProtocolCommand) { match *x { segue::cli::protocol::ProtocolCommand::Check { .. } => {} segue::cli::protocol::ProtocolCommand::Show { .. } => {} segue::cli::protocol::ProtocolCommand::Diff { .. } => {} segue::cli::protocol::ProtocolCommand::Decode { .. } => {} } } }
pin! { fn f(x: segue::cli::protocol::ProtocolCommand) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Subcommand { x } }
pin! { use segue::cli::protocol::ShowArgs as _; }
pin! { fn f(x: &segue::cli::protocol::ShowArgs) { if let segue::cli::protocol::ShowArgs { file: a0, from: a1, to: a2, json: a3 } = x { is!(a0, std::string::String); is!(a1, segue_core::Release); is!(a2, segue_core::Release); is!(a3, bool); } } }
pin! { fn f(x: segue::cli::protocol::ShowArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::protocol::run as _; }
pin! { fn f(a0: &segue::cli::protocol::ProtocolArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::protocol::run(a0) } }
pin! { use segue::cli::rehearse as _; }
pin! { use segue::cli::rehearse::RehearseArgs as _; }
pin! { fn f(x: &segue::cli::rehearse::RehearseArgs) { if let segue::cli::rehearse::RehearseArgs { config: a0, to: a1, scratch: a2, reference: a3, keys: a4, dir: a5, json: a6 } = x { is!(a0, segue::cli::ConfigArgs); is!(a1, segue_core::Release); is!(a2, segue_family_redis::rehearse::ScratchCommand); is!(a3, std::option::Option<segue_family_redis::rehearse::ScratchCommand>); is!(a4, u64); is!(a5, std::option::Option<std::path::PathBuf>); is!(a6, bool); } } }
pin! { fn f(x: segue::cli::rehearse::RehearseArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::rehearse::defaults as _; }
pin! { async fn f(a0: &clap::ArgMatches, a1: &[segue::config::KnownProtocol<'_>]) -> std::result::Result<std::vec::Vec<std::string::String>, segue::cli::Failure> { segue::cli::rehearse::defaults(a0, a1).await } }
pin! { use segue::cli::rehearse::run as _; }
pin! { async fn f(a0: &segue::cli::rehearse::RehearseArgs, a1: &[segue::config::KnownProtocol<'_>], a2: &std::path::Path) -> std::result::Result<(), segue::cli::Failure> { segue::cli::rehearse::run(a0, a1, a2).await } }
pin! { use segue::cli::sample as _; }
pin! { use segue::cli::sample::SAMPLES as _; }
pin! { const _: &[segue::cli::sample::Sample] = segue::cli::sample::SAMPLES; }
pin! { use segue::cli::sample::Sample as _; }
pin! { fn f(x: &segue::cli::sample::Sample) { if let segue::cli::sample::Sample { name: a0, text: a1 } = x { is!(a0, &'static str); is!(a1, &'static str); } } }
pin! { fn f(x: segue::cli::sample::Sample) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::cli::sample::SampleArgs as _; }
pin! { fn f(x: &segue::cli::sample::SampleArgs) { if let segue::cli::sample::SampleArgs { name: a0, json: a1 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, bool); } } }
pin! { fn f(x: segue::cli::sample::SampleArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::sample::run as _; }
pin! { fn f(a0: &segue::cli::sample::SampleArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::sample::run(a0) } }
pin! { use segue::cli::sample::text as _; }
pin! { fn f(a0: &str) -> std::option::Option<&'static str> { segue::cli::sample::text(a0) } }
pin! { use segue::cli::send_later as _; }
pin! { use segue::cli::send_later::run as _; }
pin! { async fn f(a0: &segue::cli::SendLaterArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::send_later::run(a0).await } }
pin! { use segue::cli::status as _; }
pin! { use segue::cli::status::run as _; }
pin! { async fn f(a0: &segue::cli::StatusArgs, a1: segue::cli::Terminal) -> std::result::Result<(), segue::cli::Failure> { segue::cli::status::run(a0, a1).await } }
pin! { use segue::cli::tap as _; }
pin! { use segue::cli::tap::TapArgs as _; }
pin! { fn f(x: &segue::cli::tap::TapArgs) { if let segue::cli::tap::TapArgs { link: a0, peer: a1, rule: a2, limit: a3, show_values: a4, json: a5, admin: a6 } = x { is!(a0, std::option::Option<u64>); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, u64); is!(a4, bool); is!(a5, bool); is!(a6, segue::cli::AdminArgs); } } }
pin! { fn f(x: segue::cli::tap::TapArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + clap::FromArgMatches + clap::Args + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue::cli::tap::run as _; }
pin! { async fn f(a0: &segue::cli::tap::TapArgs) -> std::result::Result<(), segue::cli::Failure> { segue::cli::tap::run(a0).await } }
pin! { use segue::cli::translate as _; }
pin! { use segue::cli::translate::run as _; }
pin! { async fn f(a0: &segue::cli::TranslateArgs, a1: std::option::Option<std::string::String>) -> std::result::Result<(), segue::cli::Failure> { segue::cli::translate::run(a0, a1).await } }
pin! { use segue::cli::upgrade as _; }
pin! { use segue::cli::upgrade::ActArgs as _; }
pin! { fn f(x: Is<segue::cli::upgrade::ActArgs>) -> Is<segue::cli::upgrade::ActionArgs> { x } }
pin! { use segue::cli::upgrade::ActionArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::ActionArgs) { if let segue::cli::upgrade::ActionArgs { json: a0, admin: a1 } = x { is!(a0, bool); is!(a1, segue::cli::AdminArgs); } } }
pin! { fn f(x: segue::cli::upgrade::ActionArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::LongActionArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::LongActionArgs) { if let segue::cli::upgrade::LongActionArgs { waiting: a0, action: a1 } = x { is!(a0, segue::cli::upgrade::WaitArgs); is!(a1, segue::cli::upgrade::ActionArgs); } } }
pin! { fn f(x: segue::cli::upgrade::LongActionArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::RequestArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::RequestArgs) { if let segue::cli::upgrade::RequestArgs { to: a0, from: a1, order: a2, first: a3, batch: a4, canary: a5, canary_soak: a6, hold_before_master: a7, soak: a8, finalize: a9, on_failure: a10, attempts_max: a11, step_time_max: a12, gate_time_max: a13, return_master: a14, force: a15, watch: a16, details: a17, json: a18, admin: a19 } = x { is!(a0, segue_core::Release); is!(a1, std::option::Option<segue_core::Release>); is!(a2, std::option::Option</* private */ _>); is!(a3, std::option::Option<std::vec::Vec<std::string::String>>); is!(a4, std::option::Option<usize>); is!(a5, std::option::Option<usize>); is!(a6, std::option::Option<std::time::Duration>); is!(a7, std::option::Option<bool>); is!(a8, std::option::Option<std::time::Duration>); is!(a9, std::option::Option<segue::upgrade::request::FinalizeOverride>); is!(a10, std::option::Option</* private */ _>); is!(a11, std::option::Option<u32>); is!(a12, std::option::Option<std::time::Duration>); is!(a13, std::option::Option<std::time::Duration>); is!(a14, std::option::Option<bool>); is!(a15, bool); is!(a16, bool); is!(a17, bool); is!(a18, bool); is!(a19, segue::cli::AdminArgs); } } }
pin! { fn f<'this>(a0: &'this segue::cli::upgrade::RequestArgs, a1: std::option::Option<std::string::String>) -> segue::upgrade::request::UpgradeRequest { <segue::cli::upgrade::RequestArgs>::request(a0, a1) } }
pin! { fn f(x: segue::cli::upgrade::RequestArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::RollbackArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::RollbackArgs) { if let segue::cli::upgrade::RollbackArgs { accept_losses: a0, waiting: a1, action: a2 } = x { is!(a0, bool); is!(a1, segue::cli::upgrade::WaitArgs); is!(a2, segue::cli::upgrade::ActionArgs); } } }
pin! { fn f(x: segue::cli::upgrade::RollbackArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::ShowArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::ShowArgs) { if let segue::cli::upgrade::ShowArgs { json: a0, watch: a1, details: a2, admin: a3 } = x { is!(a0, bool); is!(a1, bool); is!(a2, bool); is!(a3, segue::cli::AdminArgs); } } }
pin! { fn f(x: segue::cli::upgrade::ShowArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::StartArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::StartArgs) { if let segue::cli::upgrade::StartArgs { request: a0, waiting: a1 } = x { is!(a0, segue::cli::upgrade::RequestArgs); is!(a1, segue::cli::upgrade::WaitArgs); } } }
pin! { fn f(x: segue::cli::upgrade::StartArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::UpgradeArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::UpgradeArgs) { if let segue::cli::upgrade::UpgradeArgs { reason: a0, command: a1 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, segue::cli::upgrade::UpgradeCommand); } } }
pin! { fn f(x: segue::cli::upgrade::UpgradeArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::UpgradeCommand as _; }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Plan(a0) = x { is!(a0, segue::cli::upgrade::RequestArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Start(a0) = x { is!(a0, segue::cli::upgrade::StartArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Status(a0) = x { is!(a0, segue::cli::upgrade::ShowArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Pause(a0) = x { is!(a0, segue::cli::upgrade::ActionArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Resume(a0) = x { is!(a0, segue::cli::upgrade::LongActionArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Abort(a0) = x { is!(a0, segue::cli::upgrade::ActionArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Rollback(a0) = x { is!(a0, segue::cli::upgrade::RollbackArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Finalize(a0) = x { is!(a0, segue::cli::upgrade::LongActionArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Explain(a0) = x { is!(a0, segue::cli::upgrade::ShowArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { if let segue::cli::upgrade::UpgradeCommand::Report(a0) = x { is!(a0, segue::cli::upgrade::ActionArgs); } } }
pin! { fn f(x: &segue::cli::upgrade::UpgradeCommand) { match *x { segue::cli::upgrade::UpgradeCommand::Plan { .. } => {} segue::cli::upgrade::UpgradeCommand::Start { .. } => {} segue::cli::upgrade::UpgradeCommand::Status { .. } => {} segue::cli::upgrade::UpgradeCommand::Pause { .. } => {} segue::cli::upgrade::UpgradeCommand::Resume { .. } => {} segue::cli::upgrade::UpgradeCommand::Abort { .. } => {} segue::cli::upgrade::UpgradeCommand::Rollback { .. } => {} segue::cli::upgrade::UpgradeCommand::Finalize { .. } => {} segue::cli::upgrade::UpgradeCommand::Explain { .. } => {} segue::cli::upgrade::UpgradeCommand::Report { .. } => {} } } }
pin! { fn f(x: segue::cli::upgrade::UpgradeCommand) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + clap::FromArgMatches + clap::Subcommand { x } }
pin! { use segue::cli::upgrade::WaitArgs as _; }
pin! { fn f(x: &segue::cli::upgrade::WaitArgs) { if let segue::cli::upgrade::WaitArgs { wait: a0, timeout: a1 } = x { is!(a0, bool); is!(a1, std::option::Option<std::time::Duration>); } } }
pin! { fn f(x: segue::cli::upgrade::WaitArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + clap::FromArgMatches + clap::Args { x } }
pin! { use segue::cli::upgrade::WishArgs as _; }
pin! { fn f(x: Is<segue::cli::upgrade::WishArgs>) -> Is<segue::cli::upgrade::RequestArgs> { x } }
pin! { use segue::cli::upgrade::run as _; }
pin! { async fn f(a0: &segue::cli::upgrade::UpgradeArgs, a1: std::option::Option<std::string::String>, a2: segue::cli::Terminal) -> std::result::Result<(), segue::cli::Failure> { segue::cli::upgrade::run(a0, a1, a2).await } }
pin! { use segue::cli::verdicts as _; }
pin! { use segue::cli::verdicts::Row as _; }
pin! { fn f(x: &segue::cli::verdicts::Row) { if let segue::cli::verdicts::Row { from: a0, to: a1 } = x { is!(a0, segue_core::Release); is!(a1, [std::string::String; 4]); } } }
pin! { fn f() { is!(&<segue::cli::verdicts::Row>::HEADERS, [&str; 5]); } }
pin! { fn f(x: segue::cli::verdicts::Row) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::cli::verdicts::rows as _; }
pin! { fn f(a0: &dyn segue_core::Protocol, a1: std::option::Option<&segue_core::Release>, a2: std::option::Option<&segue_core::Release>) -> std::vec::Vec<segue::cli::verdicts::Row> { segue::cli::verdicts::rows(a0, a1, a2) } }
pin! { use segue::cli::verdicts::run as _; }
pin! { fn f(a0: &segue::cli::VerdictsArgs, a1: &dyn segue_core::Protocol) -> std::result::Result<(), segue::cli::Failure> { segue::cli::verdicts::run(a0, a1) } }
pin! { use segue::cluster as _; }
pin! { use segue::cluster::Agreement as _; }
pin! { use segue::cluster::Machine as _; }
pin! { use segue::cluster::MemberStanding as _; }
pin! { fn f(x: Is<segue::cluster::MemberStanding>) -> Is<segue::consensus::MemberStatus> { x } }
pin! { use segue::cluster::NotAgreed as _; }
pin! { fn f(x: Is<segue::cluster::NotAgreed>) -> Is<segue::consensus::ProposeError> { x } }
pin! { use segue::cluster::Standing as _; }
pin! { fn f(x: Is<segue::cluster::Standing>) -> Is<segue::consensus::ConsensusStatus> { x } }
pin! { use segue::cluster::Word as _; }
pin! { fn f(x: Is<segue::cluster::Word>) -> Is<segue::consensus::RawReport> { x } }
pin! { use segue::cluster::etcd as _; }
pin! { use segue::cluster::etcd::BACKEND as _; }
pin! { const _: &str = segue::cluster::etcd::BACKEND; }
pin! { use segue::cluster::etcd::EtcdError as _; }
pin! { fn f(x: Is<segue::cluster::etcd::EtcdError>) -> Is<segue::consensus::etcd::EtcdError> { x } }
pin! { use segue::cluster::etcd::EtcdOptions as _; }
pin! { fn f(x: Is<segue::cluster::etcd::EtcdOptions>) -> Is<segue::consensus::etcd::EtcdOptions> { x } }
pin! { use segue::cluster::etcd::PROPOSAL_TRIES_MAX as _; }
pin! { const _: u32 = segue::cluster::etcd::PROPOSAL_TRIES_MAX; }
pin! { use segue::cluster::etcd::REPORT_BYTES_MAX as _; }
pin! { const _: usize = segue::cluster::etcd::REPORT_BYTES_MAX; }
pin! { use segue::cluster::etcd::SMALL_MEMBERS_MAX as _; }
pin! { const _: usize = segue::cluster::etcd::SMALL_MEMBERS_MAX; }
pin! { use segue::cluster::etcd::STATE_BYTES_MAX as _; }
pin! { const _: usize = segue::cluster::etcd::STATE_BYTES_MAX; }
pin! { use segue::cluster::etcd::Settings as _; }
pin! { fn f(x: Is<segue::cluster::etcd::Settings>) -> Is<segue::consensus::etcd::EtcdOptions> { x } }
pin! { use segue::cluster::etcd::WORD_BYTES_MAX as _; }
pin! { const _: usize = segue::cluster::etcd::WORD_BYTES_MAX; }
pin! { use segue::cluster::etcd::fuzz_answer as _; }
pin! { fn f(a0: &[u8]) { segue::cluster::etcd::fuzz_answer(a0) } }
pin! { use segue::cluster::etcd::start as _; }
pin! { fn f<M>(a0: segue::consensus::etcd::EtcdOptions, a1: &tokio::runtime::Handle) -> std::result::Result<std::sync::Arc<dyn segue::consensus::Consensus<M>>, segue::consensus::etcd::EtcdError> where M: segue::consensus::StateMachine { segue::cluster::etcd::start::<M>(a0, a1) } }
pin! { use segue::cluster::raft as _; }
pin! { use segue::cluster::raft::BODY_BYTES_MAX as _; }
pin! { const _: usize = segue::cluster::raft::BODY_BYTES_MAX; }
pin! { use segue::cluster::raft::ENTRY_BYTES_MAX as _; }
pin! { const _: usize = segue::cluster::raft::ENTRY_BYTES_MAX; }
pin! { use segue::cluster::raft::LibraryLog as _; }
pin! { fn f(x: Is<segue::cluster::raft::LibraryLog>) -> Is<segue::consensus::raft::LibraryLog> { x } }
pin! { use segue::cluster::raft::LogStorageError as _; }
pin! { fn f(x: Is<segue::cluster::raft::LogStorageError>) -> Is<segue::consensus::raft::LogStorageError> { x } }
pin! { use segue::cluster::raft::MeshError as _; }
pin! { fn f(x: Is<segue::cluster::raft::MeshError>) -> Is<segue::consensus::raft::MeshError> { x } }
pin! { use segue::cluster::raft::Metrics as _; }
pin! { fn f(x: Is<segue::cluster::raft::Metrics>) -> Is<segue::consensus::metrics::Metrics> { x } }
pin! { use segue::cluster::raft::REPORT_BYTES_MAX as _; }
pin! { const _: usize = segue::cluster::raft::REPORT_BYTES_MAX; }
pin! { use segue::cluster::raft::RaftOptions as _; }
pin! { fn f(x: Is<segue::cluster::raft::RaftOptions>) -> Is<segue::consensus::raft::RaftOptions> { x } }
pin! { use segue::cluster::raft::Settings as _; }
pin! { fn f(x: Is<segue::cluster::raft::Settings>) -> Is<segue::consensus::raft::RaftOptions> { x } }
pin! { use segue::cluster::raft::StoreError as _; }
pin! { fn f(x: Is<segue::cluster::raft::StoreError>) -> Is<segue::consensus::raft::LogStorageError> { x } }
pin! { use segue::cluster::raft::VOTERS_MAX as _; }
pin! { const _: usize = segue::cluster::raft::VOTERS_MAX; }
pin! { use segue::cluster::raft::WORD_BYTES_MAX as _; }
pin! { const _: usize = segue::cluster::raft::WORD_BYTES_MAX; }
pin! { use segue::cluster::raft::metrics as _; }
pin! { use segue::cluster::raft::metrics::Metrics as _; }
pin! { fn f(x: Is<segue::cluster::raft::metrics::Metrics>) -> Is<segue::consensus::metrics::Metrics> { x } }
pin! { use segue::cluster::raft::metrics::OUTCOMES as _; }
pin! { const _: [&str; 5] = segue::cluster::raft::metrics::OUTCOMES; }
pin! { use segue::cluster::raft::metrics::REFUSALS as _; }
pin! { const _: [&str; 7] = segue::cluster::raft::metrics::REFUSALS; }
pin! { use segue::cluster::raft::start as _; }
pin! { async fn f<M>(a0: segue::consensus::raft::RaftOptions, a1: &tokio::runtime::Handle) -> std::result::Result<std::sync::Arc<dyn segue::consensus::Consensus<M>>, segue::consensus::raft::MeshError> where M: segue::consensus::StateMachine { segue::cluster::raft::start::<M>(a0, a1).await } }
pin! { use segue::config as _; }
pin! { use segue::config::ADMIN_DEFAULT as _; }
pin! { const _: std::net::SocketAddr = segue::config::ADMIN_DEFAULT; }
pin! { use segue::config::Admin as _; }
pin! { fn f(x: &segue::config::Admin) { if let segue::config::Admin { listen: a0, socket: a1, group: a2, hosts: a3, token: a4, keys: a5 } = x { is!(a0, std::net::SocketAddr); is!(a1, std::path::PathBuf); is!(a2, std::option::Option<std::string::String>); is!(a3, std::vec::Vec<std::string::String>); is!(a4, std::option::Option<segue::config::Secret>); is!(a5, std::option::Option<segue::tls::Keys>); } } }
pin! { const fn f<'this>(a0: &'this segue::config::Admin) -> bool { <segue::config::Admin>::restricts_changes(a0) } }
pin! { fn f(x: segue::config::Admin) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: segue::config::AdminClient) -> impl std::convert::From<segue::config::Admin> { x } }
pin! { use segue::config::AdminClient as _; }
pin! { fn f(x: &segue::config::AdminClient) { if let segue::config::AdminClient { listen: a0, socket: a1, token: a2, keys: a3 } = x { is!(a0, std::net::SocketAddr); is!(a1, std::path::PathBuf); is!(a2, std::option::Option<segue::config::Secret>); is!(a3, std::option::Option<segue::tls::Keys>); } } }
pin! { fn f(x: segue::config::AdminClient) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::convert::From<segue::config::Admin> { x } }
pin! { use segue::config::Cidr as _; }
pin! { fn f(x: &segue::config::Cidr) { if let segue::config::Cidr { .. } = x { } } }
pin! { const fn f<'this>(a0: &'this segue::config::Cidr) -> std::net::IpAddr { <segue::config::Cidr>::address(a0) } }
pin! { const fn f<'this>(a0: &'this segue::config::Cidr) -> u8 { <segue::config::Cidr>::prefix_bits(a0) } }
pin! { fn f<'this>(a0: &'this segue::config::Cidr, a1: std::net::IpAddr) -> bool { <segue::config::Cidr>::contains(a0, a1) } }
pin! { fn f(x: segue::config::Cidr) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::fmt::Display + std::str::FromStr<Err = std::string::String> { x } }
pin! { use segue::config::Config as _; }
pin! { fn f(x: &segue::config::Config) { if let segue::config::Config { node: a0, peers: a1, links: a2, carrying_links: a3, intercept: a4, mesh: a5, etcd: a6, tls: a7, translation: a8, upgrade: a9, admin: a10, metrics: a11, state: a12, limits: a13, log: a14, warnings: a15 } = x { is!(a0, segue::config::Node); is!(a1, std::vec::Vec<segue::config::Peer>); is!(a2, std::vec::Vec<segue::config::Link>); is!(a3, std::vec::Vec<std::net::SocketAddr>); is!(a4, std::option::Option<segue::config::Intercept>); is!(a5, std::option::Option<segue::config::Mesh>); is!(a6, std::option::Option<segue::config::Etcd>); is!(a7, std::option::Option<segue::tls::Keys>); is!(a8, segue::config::Translation); is!(a9, std::option::Option<segue::config::Upgrade>); is!(a10, segue::config::Admin); is!(a11, std::net::SocketAddr); is!(a12, segue::config::StateDir); is!(a13, segue::config::Limits); is!(a14, segue::config::Log); is!(a15, std::vec::Vec<segue::config::Problem>); } } }
pin! { fn f(a0: &std::path::Path) -> std::result::Result<std::net::SocketAddr, segue::config::ConfigError> { <segue::config::Config>::admin_of(a0) } }
pin! { fn f(a0: &std::path::Path, a1: &[segue::config::KnownProtocol<'_>]) -> std::result::Result<segue::config::Config, segue::config::ConfigError> { <segue::config::Config>::load(a0, a1) } }
pin! { fn f(a0: &std::path::Path) -> std::option::Option<std::string::String> { <segue::config::Config>::protocol_of(a0) } }
pin! { fn f(a0: &std::path::Path, a1: &str, a2: &[segue::config::KnownProtocol<'_>]) -> std::result::Result<segue::config::Config, segue::config::ConfigError> { <segue::config::Config>::parse(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::config::Config, a1: &segue::config::Link) -> bool { <segue::config::Config>::authenticates_dialers(a0, a1) } }
pin! { fn f(a0: &std::path::Path) -> std::result::Result<segue::config::AdminClient, segue::config::ConfigError> { <segue::config::Config>::admin_client(a0) } }
pin! { fn f<'this>(a0: &'this segue::config::Config, a1: &str) -> std::option::Option<&'this segue::config::Peer> { <segue::config::Config>::peer(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::Config, a1: &segue::config::StoreAddress) -> std::option::Option<&'this segue::config::Peer> { <segue::config::Config>::peer_at(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::Config, a1: &str) -> std::string::String { <segue::config::Config>::hide_secrets(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::Config, a1: &str) -> bool { <segue::config::Config>::names_host(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::Config, a1: segue::config::hook::Placeholder) -> std::option::Option<std::string::String> { <segue::config::Config>::own_value(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::Config) -> impl std::iter::Iterator<Item = &'this segue::config::Peer> { <segue::config::Config>::peers_without_dial(a0) } }
pin! { fn f<'this>(a0: &'this segue::config::Config, a1: &str) -> std::option::Option<segue::config::StoreAddress> { <segue::config::Config>::dial(a0, a1) } }
pin! { fn f(x: segue::config::Config) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::ConfigError as _; }
pin! { fn f(x: &segue::config::ConfigError) { if let segue::config::ConfigError { file: a0, why: a1 } = x { is!(a0, std::path::PathBuf); is!(a1, segue::config::problem::ConfigErrorKind); } } }
pin! { fn f(x: segue::config::ConfigError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::config::Credentials as _; }
pin! { fn f(x: &segue::config::Credentials) { if let segue::config::Credentials { username: a0, password_file: a1, password: a2 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::path::PathBuf); is!(a2, segue::config::Secret); } } }
pin! { fn f(x: segue::config::Credentials) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Direction as _; }
pin! { fn f(x: &segue::config::Direction) { if let segue::config::Direction::Inbound = x { } } }
pin! { fn f(x: &segue::config::Direction) { if let segue::config::Direction::Outbound = x { } } }
pin! { fn f(x: &segue::config::Direction) { match *x { segue::config::Direction::Inbound { .. } => {} segue::config::Direction::Outbound { .. } => {} } } }
pin! { fn f(x: segue::config::Direction) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Endpoint as _; }
pin! { fn f(x: &segue::config::Endpoint) { if let segue::config::Endpoint { tls: a0, address: a1 } = x { is!(a0, bool); is!(a1, segue::config::StoreAddress); } } }
pin! { fn f(x: segue::config::Endpoint) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display + std::str::FromStr<Err = segue::config::etcd::ParseEndpointError> { x } }
pin! { use segue::config::Etcd as _; }
pin! { fn f(x: &segue::config::Etcd) { if let segue::config::Etcd { endpoints: a0, prefix: a1, cluster: a2, members: a3, login: a4, tls: a5, lease: a6, propose_timeout: a7 } = x { is!(a0, std::vec::Vec<segue::config::Endpoint>); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::vec::Vec<segue_core::PeerName>); is!(a4, std::option::Option<segue::config::Credentials>); is!(a5, std::option::Option<segue::tls::ClientFiles>); is!(a6, std::time::Duration); is!(a7, std::time::Duration); } } }
pin! { fn f(x: segue::config::Etcd) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::FILE_BYTES_MAX as _; }
pin! { const _: u64 = segue::config::FILE_BYTES_MAX; }
pin! { use segue::config::FailMode as _; }
pin! { fn f(x: &segue::config::FailMode) { if let segue::config::FailMode::Open = x { } } }
pin! { fn f(x: &segue::config::FailMode) { if let segue::config::FailMode::Closed = x { } } }
pin! { fn f(x: &segue::config::FailMode) { match *x { segue::config::FailMode::Open { .. } => {} segue::config::FailMode::Closed { .. } => {} } } }
pin! { fn f(x: segue::config::FailMode) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Intercept as _; }
pin! { fn f(x: &segue::config::Intercept) { if let segue::config::Intercept { mode: a0, inbound_listen_port: a1, outbound_listen_port: a2, inbound_ports: a3, outbound_ports: a4, plain_ports: a5, inbound_bus_ports: a6, outbound_bus_ports: a7, store: a8, exclude: a9, include: a10, ipv4: a11, ipv6: a12, mark: a13, on_failure: a14 } = x { is!(a0, segue::config::InterceptMode); is!(a1, u16); is!(a2, u16); is!(a3, std::vec::Vec<u16>); is!(a4, std::vec::Vec<u16>); is!(a5, std::vec::Vec<u16>); is!(a6, std::vec::Vec<u16>); is!(a7, std::vec::Vec<u16>); is!(a8, std::option::Option<segue::config::StoreProcess>); is!(a9, std::vec::Vec<segue::config::Cidr>); is!(a10, std::vec::Vec<segue::config::Cidr>); is!(a11, bool); is!(a12, bool); is!(a13, u32); is!(a14, segue::config::FailMode); } } }
pin! { const fn f<'this>(a0: &'this segue::config::Intercept) -> std::option::Option<u32> { <segue::config::Intercept>::own_mark(a0) } }
pin! { const fn f<'this>(a0: &'this segue::config::Intercept) -> u32 { <segue::config::Intercept>::delivery_mark(a0) } }
pin! { fn f(x: segue::config::Intercept) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::InterceptMode as _; }
pin! { fn f(x: &segue::config::InterceptMode) { if let segue::config::InterceptMode::Redirect = x { } } }
pin! { fn f(x: &segue::config::InterceptMode) { if let segue::config::InterceptMode::Tproxy = x { } } }
pin! { fn f(x: &segue::config::InterceptMode) { match *x { segue::config::InterceptMode::Redirect { .. } => {} segue::config::InterceptMode::Tproxy { .. } => {} } } }
pin! { fn f(x: segue::config::InterceptMode) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::KnownProtocol as _; }
pin! { fn f<'a>(x: &segue::config::KnownProtocol<'a>) { if let segue::config::KnownProtocol { name: a0, releases: a1, bus_port_offset: a2 } = x { is!(a0, &'a str); is!(a1, &'a [segue_core::Release]); is!(a2, std::option::Option<u16>); } } }
pin! { fn f<'a>(x: segue::config::KnownProtocol<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::convert::From<&'a dyn segue_core::Protocol> { x } }
pin! { use segue::config::Limits as _; }
pin! { fn f(x: &segue::config::Limits) { if let segue::config::Limits { links_max: a0, undecided_links_max: a1, handshake_timeout: a2, held_bytes_total_max: a3, pipes_max: a4, dial_timeout: a5, probe_timeout: a6, tls_handshake_timeout: a7, pairing_timeout: a8, drain_time: a9, session: a10 } = x { is!(a0, usize); is!(a1, usize); is!(a2, std::time::Duration); is!(a3, usize); is!(a4, usize); is!(a5, std::time::Duration); is!(a6, std::time::Duration); is!(a7, std::time::Duration); is!(a8, std::time::Duration); is!(a9, std::time::Duration); is!(a10, segue_core::Limits); } } }
pin! { fn f(x: segue::config::Limits) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::default::Default { x } }
pin! { use segue::config::Link as _; }
pin! { fn f(x: &segue::config::Link) { if let segue::config::Link { listen: a0, to: a1, peer: a2, tls: a3, bus: a4 } = x { is!(a0, std::net::SocketAddr); is!(a1, segue::config::LinkTarget); is!(a2, std::option::Option<segue_core::PeerName>); is!(a3, bool); is!(a4, bool); } } }
pin! { fn f(x: segue::config::Link) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::LinkTarget as _; }
pin! { fn f(x: &segue::config::LinkTarget) { if let segue::config::LinkTarget::Store = x { } } }
pin! { fn f(x: &segue::config::LinkTarget) { if let segue::config::LinkTarget::Peer(a0) = x { is!(a0, segue_core::PeerName); } } }
pin! { fn f(x: &segue::config::LinkTarget) { if let segue::config::LinkTarget::Master = x { } } }
pin! { fn f(x: &segue::config::LinkTarget) { match *x { segue::config::LinkTarget::Store { .. } => {} segue::config::LinkTarget::Peer { .. } => {} segue::config::LinkTarget::Master { .. } => {} } } }
pin! { fn f(x: segue::config::LinkTarget) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Log as _; }
pin! { fn f(x: &segue::config::Log) { if let segue::config::Log { format: a0, level: a1 } = x { is!(a0, segue::config::LogFormat); is!(a1, tracing::Level); } } }
pin! { fn f(x: segue::config::Log) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::LogFormat as _; }
pin! { fn f(x: &segue::config::LogFormat) { if let segue::config::LogFormat::Text = x { } } }
pin! { fn f(x: &segue::config::LogFormat) { if let segue::config::LogFormat::Json = x { } } }
pin! { fn f(x: &segue::config::LogFormat) { match *x { segue::config::LogFormat::Text { .. } => {} segue::config::LogFormat::Json { .. } => {} } } }
pin! { fn f(x: segue::config::LogFormat) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::METRICS_DEFAULT as _; }
pin! { const _: std::net::SocketAddr = segue::config::METRICS_DEFAULT; }
pin! { use segue::config::Mesh as _; }
pin! { fn f(x: &segue::config::Mesh) { if let segue::config::Mesh { listen: a0, keys: a1, verify_name: a2, members: a3, election_timeout: a4, propose_timeout: a5 } = x { is!(a0, std::net::SocketAddr); is!(a1, std::option::Option<segue::tls::Keys>); is!(a2, bool); is!(a3, std::vec::Vec<segue::config::MeshMember>); is!(a4, std::time::Duration); is!(a5, std::time::Duration); } } }
pin! { fn f(x: segue::config::Mesh) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::MeshMember as _; }
pin! { fn f(x: &segue::config::MeshMember) { if let segue::config::MeshMember { id: a0, address: a1, witness: a2 } = x { is!(a0, segue_core::PeerName); is!(a1, segue::config::StoreAddress); is!(a2, bool); } } }
pin! { fn f(x: segue::config::MeshMember) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Node as _; }
pin! { fn f(x: &segue::config::Node) { if let segue::config::Node { id: a0, protocol: a1, store: a2, bus_port: a3, release: a4, credentials: a5, tls: a6, number: a7, sentinel_login: a8 } = x { is!(a0, segue_core::PeerName); is!(a1, std::string::String); is!(a2, std::option::Option<segue::config::StoreAddress>); is!(a3, std::option::Option<u16>); is!(a4, segue::config::ReleaseSetting); is!(a5, std::option::Option<segue::config::Credentials>); is!(a6, bool); is!(a7, std::option::Option<u32>); is!(a8, std::option::Option<segue::config::Credentials>); } } }
pin! { fn f(x: segue::config::Node) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Peer as _; }
pin! { fn f(x: &segue::config::Peer) { if let segue::config::Peer { id: a0, store: a1, bus_port: a2, release: a3, credentials: a4, tls: a5, dial: a6 } = x { is!(a0, segue_core::PeerName); is!(a1, segue::config::StoreAddress); is!(a2, std::option::Option<u16>); is!(a3, segue::config::ReleaseSetting); is!(a4, std::option::Option<segue::config::Credentials>); is!(a5, bool); is!(a6, std::option::Option<segue::config::StoreAddress>); } } }
pin! { fn f(x: segue::config::Peer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Problem as _; }
pin! { fn f(x: &segue::config::Problem) { if let segue::config::Problem { line: a0, place: a1, message: a2 } = x { is!(a0, usize); is!(a1, std::string::String); is!(a2, std::string::String); } } }
pin! { fn f(x: segue::config::Problem) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue::config::ReleaseSetting as _; }
pin! { fn f(x: &segue::config::ReleaseSetting) { if let segue::config::ReleaseSetting::Auto = x { } } }
pin! { fn f(x: &segue::config::ReleaseSetting) { if let segue::config::ReleaseSetting::Fixed(a0) = x { is!(a0, segue_core::Release); } } }
pin! { fn f(x: &segue::config::ReleaseSetting) { match *x { segue::config::ReleaseSetting::Auto { .. } => {} segue::config::ReleaseSetting::Fixed { .. } => {} } } }
pin! { fn f(x: segue::config::ReleaseSetting) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::STATE_FOLDER_DEFAULT as _; }
pin! { const _: &str = segue::config::STATE_FOLDER_DEFAULT; }
pin! { use segue::config::Secret as _; }
pin! { fn f(x: &segue::config::Secret) { if let segue::config::Secret { .. } = x { } } }
pin! { fn f(a0: std::string::String) -> segue::config::Secret { <segue::config::Secret>::new(a0) } }
pin! { fn f<'this>(a0: &'this segue::config::Secret) -> &'this str { <segue::config::Secret>::reveal(a0) } }
pin! { fn f(a0: &std::path::Path) -> std::result::Result<segue::config::Secret, std::string::String> { <segue::config::Secret>::from_file(a0) } }
pin! { fn f(x: segue::config::Secret) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Debug { x } }
pin! { use segue::config::State as _; }
pin! { fn f(x: Is<segue::config::State>) -> Is<segue::config::StateDir> { x } }
pin! { use segue::config::StateDir as _; }
pin! { fn f(x: &segue::config::StateDir) { if let segue::config::StateDir { dir: a0 } = x { is!(a0, std::path::PathBuf); } } }
pin! { fn f(x: segue::config::StateDir) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::StoreAddress as _; }
pin! { fn f(x: &segue::config::StoreAddress) { if let segue::config::StoreAddress { .. } = x { } } }
pin! { fn f(a0: &str, a1: &str) -> std::option::Option<segue::config::StoreAddress> { <segue::config::StoreAddress>::from_parts(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::StoreAddress) -> &'this str { <segue::config::StoreAddress>::host(a0) } }
pin! { const fn f<'this>(a0: &'this segue::config::StoreAddress) -> u16 { <segue::config::StoreAddress>::port(a0) } }
pin! { fn f<'this>(a0: &'this segue::config::StoreAddress, a1: u16) -> segue::config::StoreAddress { <segue::config::StoreAddress>::with_port(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::StoreAddress) -> bool { <segue::config::StoreAddress>::is_loopback(a0) } }
pin! { fn f<'this>(a0: &'this segue::config::StoreAddress) -> std::option::Option<std::net::SocketAddr> { <segue::config::StoreAddress>::socket_addr(a0) } }
pin! { fn f(x: segue::config::StoreAddress) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize + std::convert::From<std::net::SocketAddr> + std::fmt::Display + std::str::FromStr<Err = segue::config::address::ParseStoreAddressError> { x } }
pin! { fn f<'de>(x: segue::config::StoreAddress) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::config::StoreProcess as _; }
pin! { fn f(x: &segue::config::StoreProcess) { if let segue::config::StoreProcess::User(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::config::StoreProcess) { if let segue::config::StoreProcess::Cgroup(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::config::StoreProcess) { match *x { segue::config::StoreProcess::User { .. } => {} segue::config::StoreProcess::Cgroup { .. } => {} } } }
pin! { fn f(x: segue::config::StoreProcess) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Translation as _; }
pin! { fn f(x: &segue::config::Translation) { if let segue::config::Translation { mode: a0, loss: a1, second_connection: a2 } = x { is!(a0, segue_core::Mode); is!(a1, segue_core::LossPolicy); is!(a2, segue_core::SecondConnection); } } }
pin! { fn f(x: segue::config::Translation) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::Upgrade as _; }
pin! { fn f(x: &segue::config::Upgrade) { if let segue::config::Upgrade { strategy: a0, driver: a1, hooks: a2, host: a3, ignore_settings: a4, return_master: a5, fixed_limits: a6, losses_max: a7, lag_bytes_max: a8, sample_keys: a9, disk_free_bytes_min: a10, data_dir: a11, pause_time_max: a12 } = x { is!(a0, segue::api::strategy::UpgradeStrategy); is!(a1, segue::config::upgrade::DriverKind); is!(a2, segue::config::upgrade::Hooks); is!(a3, std::option::Option<segue::config::host::Host>); is!(a4, std::vec::Vec<std::string::String>); is!(a5, bool); is!(a6, segue::config::upgrade::FixedLimits); is!(a7, u64); is!(a8, u64); is!(a9, usize); is!(a10, u64); is!(a11, std::option::Option<std::path::PathBuf>); is!(a12, std::time::Duration); } } }
pin! { fn f(x: segue::config::Upgrade) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::address as _; }
pin! { use segue::config::address::ParseStoreAddressError as _; }
pin! { fn f(x: &segue::config::address::ParseStoreAddressError) { if let segue::config::address::ParseStoreAddressError = x { } } }
pin! { fn f(x: segue::config::address::ParseStoreAddressError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::config::address::StoreAddress as _; }
pin! { fn f(x: Is<segue::config::address::StoreAddress>) -> Is<segue::config::StoreAddress> { x } }
pin! { use segue::config::admin as _; }
pin! { use segue::config::admin::Admin as _; }
pin! { fn f(x: Is<segue::config::admin::Admin>) -> Is<segue::config::Admin> { x } }
pin! { use segue::config::admin::AdminClient as _; }
pin! { fn f(x: Is<segue::config::admin::AdminClient>) -> Is<segue::config::AdminClient> { x } }
pin! { use segue::config::etcd as _; }
pin! { use segue::config::etcd::ENDPOINTS_MAX as _; }
pin! { const _: usize = segue::config::etcd::ENDPOINTS_MAX; }
pin! { use segue::config::etcd::Endpoint as _; }
pin! { fn f(x: Is<segue::config::etcd::Endpoint>) -> Is<segue::config::Endpoint> { x } }
pin! { use segue::config::etcd::Etcd as _; }
pin! { fn f(x: Is<segue::config::etcd::Etcd>) -> Is<segue::config::Etcd> { x } }
pin! { use segue::config::etcd::ParseEndpointError as _; }
pin! { fn f(x: &segue::config::etcd::ParseEndpointError) { if let segue::config::etcd::ParseEndpointError = x { } } }
pin! { fn f(x: segue::config::etcd::ParseEndpointError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::config::exec as _; }
pin! { use segue::config::exec::Commands as _; }
pin! { fn f(x: Is<segue::config::exec::Commands>) -> Is<segue::config::exec::ExecCommands> { x } }
pin! { use segue::config::exec::CommandsError as _; }
pin! { fn f(x: &segue::config::exec::CommandsError) { if let segue::config::exec::CommandsError::Empty(a0) = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue::config::exec::CommandsError) { if let segue::config::exec::CommandsError::Unknown(a0, a1, a2) = x { is!(a0, &'static str); is!(a1, std::string::String); is!(a2, std::string::String); } } }
pin! { fn f(x: &segue::config::exec::CommandsError) { match *x { segue::config::exec::CommandsError::Empty { .. } => {} segue::config::exec::CommandsError::Unknown { .. } => {} } } }
pin! { const fn f<'this>(a0: &'this segue::config::exec::CommandsError) -> &'static str { <segue::config::exec::CommandsError>::key(a0) } }
pin! { fn f(x: segue::config::exec::CommandsError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::config::exec::ExecCommands as _; }
pin! { fn f(x: &segue::config::exec::ExecCommands) { if let segue::config::exec::ExecCommands { see: a0, follow: a1, switch: a2, compare: a3, time_max: a4 } = x { is!(a0, std::vec::Vec<std::string::String>); is!(a1, std::vec::Vec<std::string::String>); is!(a2, std::vec::Vec<std::string::String>); is!(a3, std::vec::Vec<std::string::String>); is!(a4, std::time::Duration); } } }
pin! { fn f(a0: std::vec::Vec<std::string::String>, a1: std::vec::Vec<std::string::String>, a2: std::vec::Vec<std::string::String>, a3: std::vec::Vec<std::string::String>, a4: std::time::Duration) -> std::result::Result<segue::config::exec::ExecCommands, segue::config::exec::CommandsError> { <segue::config::exec::ExecCommands>::new(a0, a1, a2, a3, a4) } }
pin! { fn f(x: segue::config::exec::ExecCommands) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::hook as _; }
pin! { use segue::config::hook::Hook as _; }
pin! { fn f(x: &segue::config::hook::Hook) { if let segue::config::hook::Hook { .. } = x { } } }
pin! { const fn f<'this>(a0: &'this segue::config::hook::Hook) -> bool { <segue::config::hook::Hook>::is_built_in(a0) } }
pin! { const fn f<'this>(a0: &'this segue::config::hook::Hook) -> &'this segue::config::hook::HookArg { <segue::config::hook::Hook>::program(a0) } }
pin! { fn f<'this>(a0: &'this segue::config::hook::Hook, a1: impl std::ops::Fn(segue::config::hook::Placeholder) -> std::string::String) -> (std::string::String, std::vec::Vec<std::string::String>) { <segue::config::hook::Hook>::render(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::hook::Hook, a1: segue::config::hook::Placeholder) -> bool { <segue::config::hook::Hook>::names(a0, a1) } }
pin! { fn f(x: segue::config::hook::Hook) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::hook::HookArg as _; }
pin! { fn f(x: &segue::config::hook::HookArg) { if let segue::config::hook::HookArg { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::config::hook::HookArg, a1: impl std::ops::Fn(segue::config::hook::Placeholder) -> std::string::String) -> std::string::String { <segue::config::hook::HookArg>::filled(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::hook::HookArg, a1: impl std::ops::Fn(segue::config::hook::Placeholder) -> std::string::String) -> std::string::String { <segue::config::hook::HookArg>::render(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::config::hook::HookArg) -> impl std::iter::Iterator<Item = segue::config::hook::Placeholder> { <segue::config::hook::HookArg>::placeholders(a0) } }
pin! { fn f(x: segue::config::hook::HookArg) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue::config::hook::Placeholder as _; }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::Node = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::Release = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::From = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::To = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::Data = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::Store = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::StoreHost = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::StorePort = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::Master = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::MasterHost = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::MasterPort = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::OldMaster = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::OldMasterHost = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::OldMasterPort = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::NewMaster = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::NewMasterHost = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { if let segue::config::hook::Placeholder::NewMasterPort = x { } } }
pin! { fn f(x: &segue::config::hook::Placeholder) { match *x { segue::config::hook::Placeholder::Node { .. } => {} segue::config::hook::Placeholder::Release { .. } => {} segue::config::hook::Placeholder::From { .. } => {} segue::config::hook::Placeholder::To { .. } => {} segue::config::hook::Placeholder::Data { .. } => {} segue::config::hook::Placeholder::Store { .. } => {} segue::config::hook::Placeholder::StoreHost { .. } => {} segue::config::hook::Placeholder::StorePort { .. } => {} segue::config::hook::Placeholder::Master { .. } => {} segue::config::hook::Placeholder::MasterHost { .. } => {} segue::config::hook::Placeholder::MasterPort { .. } => {} segue::config::hook::Placeholder::OldMaster { .. } => {} segue::config::hook::Placeholder::OldMasterHost { .. } => {} segue::config::hook::Placeholder::OldMasterPort { .. } => {} segue::config::hook::Placeholder::NewMaster { .. } => {} segue::config::hook::Placeholder::NewMasterHost { .. } => {} segue::config::hook::Placeholder::NewMasterPort { .. } => {} } } }
pin! { fn f() { is!(&<segue::config::hook::Placeholder>::KEEP, &str); } }
pin! { fn f() { is!(&<segue::config::hook::Placeholder>::MOVE, &str); } }
pin! { fn f() { is!(&<segue::config::hook::Placeholder>::ALL, [segue::config::hook::Placeholder; 17]); } }
pin! { const fn f(a0: segue::config::hook::Placeholder) -> &'static str { <segue::config::hook::Placeholder>::name(a0) } }
pin! { const fn f(a0: segue::config::hook::Placeholder) -> bool { <segue::config::hook::Placeholder>::is_of_move(a0) } }
pin! { const fn f(a0: segue::config::hook::Placeholder) -> bool { <segue::config::hook::Placeholder>::is_of_master(a0) } }
pin! { const fn f(a0: segue::config::hook::Placeholder) -> bool { <segue::config::hook::Placeholder>::is_release(a0) } }
pin! { fn f(x: segue::config::hook::Placeholder) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::hook::Word as _; }
pin! { fn f(x: Is<segue::config::hook::Word>) -> Is<segue::config::hook::HookArg> { x } }
pin! { use segue::config::host as _; }
pin! { use segue::config::host::Host as _; }
pin! { fn f(x: &segue::config::host::Host) { if let segue::config::host::Host { kind: a0, socket: a1, config_file: a2 } = x { is!(a0, segue::config::host::HostKind); is!(a1, std::option::Option<std::path::PathBuf>); is!(a2, std::path::PathBuf); } } }
pin! { fn f(x: segue::config::host::Host) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::host::HostKind as _; }
pin! { fn f(x: &segue::config::host::HostKind) { if let segue::config::host::HostKind::Packages = x { } } }
pin! { fn f(x: &segue::config::host::HostKind) { if let segue::config::host::HostKind::Directory(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::config::host::HostKind) { match *x { segue::config::host::HostKind::Packages { .. } => {} segue::config::host::HostKind::Directory { .. } => {} } } }
pin! { fn f(x: segue::config::host::HostKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::host::SOCKET as _; }
pin! { const _: &str = segue::config::host::SOCKET; }
pin! { use segue::config::host::VERSION as _; }
pin! { const _: &str = segue::config::host::VERSION; }
pin! { use segue::config::intercept as _; }
pin! { use segue::config::intercept::Cidr as _; }
pin! { fn f(x: Is<segue::config::intercept::Cidr>) -> Is<segue::config::Cidr> { x } }
pin! { use segue::config::intercept::Direction as _; }
pin! { fn f(x: Is<segue::config::intercept::Direction>) -> Is<segue::config::Direction> { x } }
pin! { use segue::config::intercept::FailMode as _; }
pin! { fn f(x: Is<segue::config::intercept::FailMode>) -> Is<segue::config::FailMode> { x } }
pin! { use segue::config::intercept::INBOUND_LISTEN_PORT_DEFAULT as _; }
pin! { const _: u16 = segue::config::intercept::INBOUND_LISTEN_PORT_DEFAULT; }
pin! { use segue::config::intercept::Intercept as _; }
pin! { fn f(x: Is<segue::config::intercept::Intercept>) -> Is<segue::config::Intercept> { x } }
pin! { use segue::config::intercept::InterceptMode as _; }
pin! { fn f(x: Is<segue::config::intercept::InterceptMode>) -> Is<segue::config::InterceptMode> { x } }
pin! { use segue::config::intercept::MARK_DEFAULT as _; }
pin! { const _: u32 = segue::config::intercept::MARK_DEFAULT; }
pin! { use segue::config::intercept::OUTBOUND_LISTEN_PORT_DEFAULT as _; }
pin! { const _: u16 = segue::config::intercept::OUTBOUND_LISTEN_PORT_DEFAULT; }
pin! { use segue::config::intercept::OnFailure as _; }
pin! { fn f(x: Is<segue::config::intercept::OnFailure>) -> Is<segue::config::FailMode> { x } }
pin! { use segue::config::intercept::POD_GROUP as _; }
pin! { const _: u32 = segue::config::intercept::POD_GROUP; }
pin! { use segue::config::intercept::StoreProcess as _; }
pin! { fn f(x: Is<segue::config::intercept::StoreProcess>) -> Is<segue::config::StoreProcess> { x } }
pin! { use segue::config::mesh as _; }
pin! { use segue::config::mesh::MEMBERS_MAX as _; }
pin! { const _: usize = segue::config::mesh::MEMBERS_MAX; }
pin! { use segue::config::mesh::Mesh as _; }
pin! { fn f(x: Is<segue::config::mesh::Mesh>) -> Is<segue::config::Mesh> { x } }
pin! { use segue::config::mesh::MeshMember as _; }
pin! { fn f(x: Is<segue::config::mesh::MeshMember>) -> Is<segue::config::MeshMember> { x } }
pin! { use segue::config::problem as _; }
pin! { use segue::config::problem::ConfigError as _; }
pin! { fn f(x: Is<segue::config::problem::ConfigError>) -> Is<segue::config::ConfigError> { x } }
pin! { use segue::config::problem::ConfigErrorKind as _; }
pin! { fn f(x: &segue::config::problem::ConfigErrorKind) { if let segue::config::problem::ConfigErrorKind::Unreadable(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::config::problem::ConfigErrorKind) { if let segue::config::problem::ConfigErrorKind::Problems(a0) = x { is!(a0, std::vec::Vec<segue::config::Problem>); } } }
pin! { fn f(x: &segue::config::problem::ConfigErrorKind) { match *x { segue::config::problem::ConfigErrorKind::Unreadable { .. } => {} segue::config::problem::ConfigErrorKind::Problems { .. } => {} } } }
pin! { fn f(x: segue::config::problem::ConfigErrorKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::problem::Problem as _; }
pin! { fn f(x: Is<segue::config::problem::Problem>) -> Is<segue::config::Problem> { x } }
pin! { use segue::config::problem::Why as _; }
pin! { fn f(x: Is<segue::config::problem::Why>) -> Is<segue::config::problem::ConfigErrorKind> { x } }
pin! { use segue::config::rules as _; }
pin! { use segue::config::rules::ATTEMPTS_MAX as _; }
pin! { const _: u32 = segue::config::rules::ATTEMPTS_MAX; }
pin! { use segue::config::rules::BATCH_MAX as _; }
pin! { const _: usize = segue::config::rules::BATCH_MAX; }
pin! { use segue::config::rules::Finalize as _; }
pin! { fn f(x: Is<segue::config::rules::Finalize>) -> Is<segue::api::strategy::Finalize> { x } }
pin! { use segue::config::rules::MasterRestart as _; }
pin! { fn f(x: Is<segue::config::rules::MasterRestart>) -> Is<segue::api::strategy::MasterRestart> { x } }
pin! { use segue::config::rules::OnFailure as _; }
pin! { fn f(x: Is<segue::config::rules::OnFailure>) -> Is<segue::api::strategy::OnFailure> { x } }
pin! { use segue::config::rules::Order as _; }
pin! { fn f(x: Is<segue::config::rules::Order>) -> Is<segue::api::strategy::Order> { x } }
pin! { use segue::config::rules::Rules as _; }
pin! { fn f(x: Is<segue::config::rules::Rules>) -> Is<segue::api::strategy::UpgradeStrategy> { x } }
pin! { use segue::config::rules::UpgradeStrategy as _; }
pin! { fn f(x: Is<segue::config::rules::UpgradeStrategy>) -> Is<segue::api::strategy::UpgradeStrategy> { x } }
pin! { use segue::config::secret as _; }
pin! { use segue::config::secret::PASSWORD_BYTES_MAX as _; }
pin! { const _: u64 = segue::config::secret::PASSWORD_BYTES_MAX; }
pin! { use segue::config::secret::Secret as _; }
pin! { fn f(x: Is<segue::config::secret::Secret>) -> Is<segue::config::Secret> { x } }
pin! { use segue::config::secret::hide as _; }
pin! { fn f<'a>(a0: impl std::iter::IntoIterator<Item = &'a segue::config::Secret>, a1: &str) -> std::string::String { segue::config::secret::hide(a0, a1) } }
pin! { use segue::config::strategy as _; }
pin! { use segue::config::strategy::ATTEMPTS_MAX as _; }
pin! { const _: u32 = segue::config::strategy::ATTEMPTS_MAX; }
pin! { use segue::config::strategy::BATCH_MAX as _; }
pin! { const _: usize = segue::config::strategy::BATCH_MAX; }
pin! { use segue::config::strategy::Finalize as _; }
pin! { fn f(x: Is<segue::config::strategy::Finalize>) -> Is<segue::api::strategy::Finalize> { x } }
pin! { use segue::config::strategy::MasterRestart as _; }
pin! { fn f(x: Is<segue::config::strategy::MasterRestart>) -> Is<segue::api::strategy::MasterRestart> { x } }
pin! { use segue::config::strategy::OnFailure as _; }
pin! { fn f(x: Is<segue::config::strategy::OnFailure>) -> Is<segue::api::strategy::OnFailure> { x } }
pin! { use segue::config::strategy::Order as _; }
pin! { fn f(x: Is<segue::config::strategy::Order>) -> Is<segue::api::strategy::Order> { x } }
pin! { use segue::config::strategy::UpgradeStrategy as _; }
pin! { fn f(x: Is<segue::config::strategy::UpgradeStrategy>) -> Is<segue::api::strategy::UpgradeStrategy> { x } }
pin! { use segue::config::time as _; }
pin! { use segue::config::time::TIME_EXPECTED as _; }
pin! { const _: &str = segue::config::time::TIME_EXPECTED; }
pin! { use segue::config::time::TIME_MAX as _; }
pin! { const _: std::time::Duration = segue::config::time::TIME_MAX; }
pin! { use segue::config::time::time as _; }
pin! { fn f(a0: &str) -> std::result::Result<std::time::Duration, std::string::String> { segue::config::time::time(a0) } }
pin! { use segue::config::upgrade as _; }
pin! { use segue::config::upgrade::DriverKind as _; }
pin! { fn f(x: &segue::config::upgrade::DriverKind) { if let segue::config::upgrade::DriverKind::BuiltIn = x { } } }
pin! { fn f(x: &segue::config::upgrade::DriverKind) { if let segue::config::upgrade::DriverKind::Exec(a0) = x { is!(a0, segue::config::exec::ExecCommands); } } }
pin! { fn f(x: &segue::config::upgrade::DriverKind) { match *x { segue::config::upgrade::DriverKind::BuiltIn { .. } => {} segue::config::upgrade::DriverKind::Exec { .. } => {} } } }
pin! { fn f() { is!(&<segue::config::upgrade::DriverKind>::Redis, segue::config::upgrade::DriverKind); } }
pin! { fn f(x: segue::config::upgrade::DriverKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::upgrade::FixedLimits as _; }
pin! { fn f(x: &segue::config::upgrade::FixedLimits) { if let segue::config::upgrade::FixedLimits { step: a0, gate: a1, hook: a2 } = x { is!(a0, bool); is!(a1, bool); is!(a2, bool); } } }
pin! { fn f(x: segue::config::upgrade::FixedLimits) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::upgrade::Hooks as _; }
pin! { fn f(x: &segue::config::upgrade::Hooks) { if let segue::config::upgrade::Hooks { stop: a0, install: a1, start: a2, set_aside: a3, check_start: a4, save_snapshot: a5, master_moved: a6, event: a7, time_max: a8 } = x { is!(a0, segue::config::hook::Hook); is!(a1, segue::config::hook::Hook); is!(a2, segue::config::hook::Hook); is!(a3, segue::config::hook::Hook); is!(a4, std::option::Option<segue::config::hook::Hook>); is!(a5, std::option::Option<segue::config::hook::Hook>); is!(a6, std::option::Option<segue::config::hook::Hook>); is!(a7, std::option::Option<segue::config::hook::Hook>); is!(a8, std::time::Duration); } } }
pin! { fn f<'this>(a0: &'this segue::config::upgrade::Hooks) -> impl std::iter::Iterator<Item = (&'static str, &'this segue::config::hook::Hook)> { <segue::config::upgrade::Hooks>::all(a0) } }
pin! { fn f(x: segue::config::upgrade::Hooks) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::config::upgrade::Upgrade as _; }
pin! { fn f(x: Is<segue::config::upgrade::Upgrade>) -> Is<segue::config::Upgrade> { x } }
pin! { use segue::consensus as _; }
pin! { use segue::consensus::Consensus as _; }
pin! { fn f<M, Other>(x: Other) -> impl std::marker::Send + std::marker::Sync + 'static where M: segue::consensus::StateMachine, Other: segue::consensus::Consensus<M> { x } }
pin! { fn f<M>(x: &dyn segue::consensus::Consensus<M>) where M: segue::consensus::StateMachine {  } }
pin! { struct Own<T>(T); impl<M, Other> segue::consensus::Consensus<M> for Own<Other> where M: segue::consensus::StateMachine, Other: segue::consensus::Consensus<M>, Self: std::marker::Send + std::marker::Sync + 'static { fn propose<'life0, 'async_trait>(self: &'life0 Self, _: M::Entry) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<M::Response, segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn state(self: &Self) -> tokio::sync::watch::Receiver<std::sync::Arc<M>> { loop {} } fn status(self: &Self) -> tokio::sync::watch::Receiver<std::sync::Arc<segue::consensus::ConsensusStatus>> { loop {} } fn transfer_leadership<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn publish_report(self: &Self, _: bytes::Bytes) { loop {} } fn reports(self: &Self) -> std::vec::Vec<segue::consensus::RawReport> { loop {} } fn stop<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } } }
pin! { struct Own<T>(T); impl<M, Other> segue::consensus::Consensus<M> for Own<Other> where M: segue::consensus::StateMachine, Other: segue::consensus::Consensus<M>, Self: std::marker::Send + std::marker::Sync + 'static { fn propose<'life0, 'async_trait>(self: &'life0 Self, _: M::Entry) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<M::Response, segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn state(self: &Self) -> tokio::sync::watch::Receiver<std::sync::Arc<M>> { loop {} } fn status(self: &Self) -> tokio::sync::watch::Receiver<std::sync::Arc<segue::consensus::ConsensusStatus>> { loop {} } fn transfer_leadership<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn publish_report(self: &Self, _: bytes::Bytes) { loop {} } fn reports(self: &Self) -> std::vec::Vec<segue::consensus::RawReport> { loop {} } fn stop<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn publish_changed_report(self: &Self, _: bytes::Bytes) { loop {} } fn fetch_reports<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: std::option::Option<&'life1 segue_core::PeerName>) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = bool> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn standing(self: &Self) -> tokio::sync::watch::Receiver<std::sync::Arc<segue::consensus::ConsensusStatus>> { loop {} } fn hand_over<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::consensus::ProposeError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn say(self: &Self, _: bytes::Bytes) { loop {} } fn words(self: &Self) -> std::vec::Vec<segue::consensus::RawReport> { loop {} } } }
pin! { use segue::consensus::ConsensusStatus as _; }
pin! { fn f(x: &segue::consensus::ConsensusStatus) { if let segue::consensus::ConsensusStatus { backend: a0, leads: a1, leader: a2, members: a3, failed: a4 } = x { is!(a0, &'static str); is!(a1, bool); is!(a2, std::option::Option<segue_core::PeerName>); is!(a3, std::vec::Vec<segue::consensus::MemberStatus>); is!(a4, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::consensus::ConsensusStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { use segue::consensus::MemberStatus as _; }
pin! { fn f(x: &segue::consensus::MemberStatus) { if let segue::consensus::MemberStatus { name: a0, votes: a1, reachable: a2 } = x { is!(a0, segue_core::PeerName); is!(a1, bool); is!(a2, bool); } } }
pin! { fn f(x: segue::consensus::MemberStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { use segue::consensus::ProposeError as _; }
pin! { fn f(x: &segue::consensus::ProposeError) { if let segue::consensus::ProposeError::NoMajority(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::consensus::ProposeError) { if let segue::consensus::ProposeError::TimedOut(a0) = x { is!(a0, std::time::Duration); } } }
pin! { fn f(x: &segue::consensus::ProposeError) { if let segue::consensus::ProposeError::Failed(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::consensus::ProposeError) { if let segue::consensus::ProposeError::Stopped = x { } } }
pin! { fn f(x: &segue::consensus::ProposeError) { match *x { segue::consensus::ProposeError::NoMajority { .. } => {} segue::consensus::ProposeError::TimedOut { .. } => {} segue::consensus::ProposeError::Failed { .. } => {} segue::consensus::ProposeError::Stopped { .. } => {} } } }
pin! { fn f(x: segue::consensus::ProposeError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::consensus::RawReport as _; }
pin! { fn f(x: &segue::consensus::RawReport) { if let segue::consensus::RawReport { node: a0, body: a1, age: a2 } = x { is!(a0, segue_core::PeerName); is!(a1, bytes::Bytes); is!(a2, std::time::Duration); } } }
pin! { fn f(x: segue::consensus::RawReport) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::consensus::StateMachine as _; }
pin! { fn f<Other>(x: Other) -> impl std::clone::Clone + std::default::Default + serde::Serialize + serde::de::DeserializeOwned + std::fmt::Debug + std::marker::Send + std::marker::Sync + 'static where Other: segue::consensus::StateMachine { x } }
pin! { struct Own<T>(T); impl<Other> segue::consensus::StateMachine for Own<Other> where Other: segue::consensus::StateMachine, Self: std::clone::Clone + std::default::Default + serde::Serialize + serde::de::DeserializeOwned + std::fmt::Debug + std::marker::Send + std::marker::Sync + 'static { type Entry = Other::Entry; type Response = Other::Response; fn apply(self: &mut Self, _: Self::Entry) -> Self::Response { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue::consensus::StateMachine for Own<Other> where Other: segue::consensus::StateMachine, Self: std::clone::Clone + std::default::Default + serde::Serialize + serde::de::DeserializeOwned + std::fmt::Debug + std::marker::Send + std::marker::Sync + 'static { type Entry = Other::Entry; type Response = Other::Response; fn apply(self: &mut Self, _: Self::Entry) -> Self::Response { loop {} } fn allows_log(self: &Self) -> bool { loop {} } fn is_urgent(self: &Self) -> bool { loop {} } } }
pin! { use segue::consensus::etcd as _; }
pin! { use segue::consensus::etcd::BACKEND as _; }
pin! { const _: &str = segue::consensus::etcd::BACKEND; }
pin! { use segue::consensus::etcd::EtcdError as _; }
pin! { fn f(x: &segue::consensus::etcd::EtcdError) { if let segue::consensus::etcd::EtcdError::Keys(a0) = x { is!(a0, segue::tls::KeysError); } } }
pin! { fn f(x: &segue::consensus::etcd::EtcdError) { match *x { segue::consensus::etcd::EtcdError::Keys { .. } => {} } } }
pin! { fn f(x: segue::consensus::etcd::EtcdError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<segue::tls::KeysError> { x } }
pin! { use segue::consensus::etcd::EtcdOptions as _; }
pin! { fn f(x: &segue::consensus::etcd::EtcdOptions) { if let segue::consensus::etcd::EtcdOptions { node: a0, etcd: a1, folder: a2, metrics: a3 } = x { is!(a0, segue_core::PeerName); is!(a1, segue::config::Etcd); is!(a2, std::path::PathBuf); is!(a3, segue::consensus::metrics::Metrics); } } }
pin! { fn f(x: segue::consensus::etcd::EtcdOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::consensus::etcd::REPORT_BYTES_MAX as _; }
pin! { const _: usize = segue::consensus::etcd::REPORT_BYTES_MAX; }
pin! { use segue::consensus::etcd::SMALL_MEMBERS_MAX as _; }
pin! { const _: usize = segue::consensus::etcd::SMALL_MEMBERS_MAX; }
pin! { use segue::consensus::etcd::STATE_BYTES_MAX as _; }
pin! { const _: usize = segue::consensus::etcd::STATE_BYTES_MAX; }
pin! { use segue::consensus::etcd::fuzz_answer as _; }
pin! { fn f(a0: &[u8]) { segue::consensus::etcd::fuzz_answer(a0) } }
pin! { use segue::consensus::etcd::start as _; }
pin! { fn f<M>(a0: segue::consensus::etcd::EtcdOptions, a1: &tokio::runtime::Handle) -> std::result::Result<std::sync::Arc<dyn segue::consensus::Consensus<M>>, segue::consensus::etcd::EtcdError> where M: segue::consensus::StateMachine { segue::consensus::etcd::start::<M>(a0, a1) } }
pin! { use segue::consensus::metrics as _; }
pin! { use segue::consensus::metrics::Metrics as _; }
pin! { fn f(x: &segue::consensus::metrics::Metrics) { if let segue::consensus::metrics::Metrics { member: a0, leader: a1, term: a2, applied: a3, log_entries: a4, members: a5, proposals: a6, messages: a7, message_bytes: a8, leader_changes: a9, refusals: a10, call_failures: a11, tls_renewals: a12, certificate_expiry: a13, .. } = x { is!(a0, prometheus::IntGauge); is!(a1, prometheus::IntGauge); is!(a2, prometheus::IntGauge); is!(a3, prometheus::IntGauge); is!(a4, prometheus::IntGauge); is!(a5, prometheus::IntGaugeVec); is!(a6, prometheus::IntCounterVec); is!(a7, prometheus::IntCounter); is!(a8, prometheus::IntCounter); is!(a9, prometheus::IntCounter); is!(a10, prometheus::IntCounterVec); is!(a11, prometheus::IntCounterVec); is!(a12, prometheus::IntCounterVec); is!(a13, prometheus::IntGaugeVec); } } }
pin! { fn f() -> std::result::Result<segue::consensus::metrics::Metrics, prometheus::Error> { <segue::consensus::metrics::Metrics>::new() } }
pin! { fn f<'this>(a0: &'this segue::consensus::metrics::Metrics) -> std::vec::Vec<std::boxed::Box<dyn prometheus::core::Collector>> { <segue::consensus::metrics::Metrics>::collectors(a0) } }
pin! { fn f<'this>(a0: &'this segue::consensus::metrics::Metrics) -> std::vec::Vec<(std::string::String, i64)> { <segue::consensus::metrics::Metrics>::certificate_ends(a0) } }
pin! { fn f<'this>(a0: &'this segue::consensus::metrics::Metrics) -> std::vec::Vec<prometheus::proto::MetricFamily> { <segue::consensus::metrics::Metrics>::gather(a0) } }
pin! { fn f(x: segue::consensus::metrics::Metrics) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone { x } }
pin! { use segue::consensus::metrics::OUTCOMES as _; }
pin! { const _: [&str; 5] = segue::consensus::metrics::OUTCOMES; }
pin! { use segue::consensus::metrics::REFUSALS as _; }
pin! { const _: [&str; 7] = segue::consensus::metrics::REFUSALS; }
pin! { use segue::consensus::raft as _; }
pin! { use segue::consensus::raft::BODY_BYTES_MAX as _; }
pin! { const _: usize = segue::consensus::raft::BODY_BYTES_MAX; }
pin! { use segue::consensus::raft::ENTRY_BYTES_MAX as _; }
pin! { const _: usize = segue::consensus::raft::ENTRY_BYTES_MAX; }
pin! { use segue::consensus::raft::LibraryLog as _; }
pin! { fn f(x: &segue::consensus::raft::LibraryLog) { if let segue::consensus::raft::LibraryLog { .. } = x { } } }
pin! { fn f(a0: &tracing::Metadata<'_>) -> bool { <segue::consensus::raft::LibraryLog>::is_from_library(a0) } }
pin! { fn f(x: segue::consensus::raft::LibraryLog) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { fn f<S>(x: segue::consensus::raft::LibraryLog) -> impl tracing_subscriber::Layer<S> where S: tracing::Subscriber { x } }
pin! { use segue::consensus::raft::LogStorageError as _; }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::File(a0, a1) = x { is!(a0, std::path::PathBuf); is!(a1, std::io::Error); } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::InUse(a0) = x { is!(a0, std::path::PathBuf); } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::OtherNode(a0, a1, a2) = x { is!(a0, std::path::PathBuf); is!(a1, segue_core::PeerName); is!(a2, segue_core::PeerName); } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::Damaged(a0, a1) = x { is!(a0, std::path::PathBuf); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::Redb(a0) = x { is!(a0, std::boxed::Box<redb::Error>); } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::Json(a0) = x { is!(a0, serde_json::Error); } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::Unreadable(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::Closed = x { } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { if let segue::consensus::raft::LogStorageError::Panicked = x { } } }
pin! { fn f(x: &segue::consensus::raft::LogStorageError) { match *x { segue::consensus::raft::LogStorageError::File { .. } => {} segue::consensus::raft::LogStorageError::InUse { .. } => {} segue::consensus::raft::LogStorageError::OtherNode { .. } => {} segue::consensus::raft::LogStorageError::Damaged { .. } => {} segue::consensus::raft::LogStorageError::Redb { .. } => {} segue::consensus::raft::LogStorageError::Json { .. } => {} segue::consensus::raft::LogStorageError::Unreadable { .. } => {} segue::consensus::raft::LogStorageError::Closed { .. } => {} segue::consensus::raft::LogStorageError::Panicked { .. } => {} } } }
pin! { fn f(x: segue::consensus::raft::LogStorageError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<serde_json::Error> + std::convert::From<redb::CommitError> + std::convert::From<redb::DatabaseError> + std::convert::From<redb::SetDurabilityError> + std::convert::From<redb::StorageError> + std::convert::From<redb::TableError> + std::convert::From<redb::TransactionError> { x } }
pin! { fn f(x: segue::consensus::raft::MeshError) -> impl std::convert::From<segue::consensus::raft::LogStorageError> { x } }
pin! { use segue::consensus::raft::MeshError as _; }
pin! { fn f(x: &segue::consensus::raft::MeshError) { if let segue::consensus::raft::MeshError::Start(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::consensus::raft::MeshError) { if let segue::consensus::raft::MeshError::Storage(a0) = x { is!(a0, segue::consensus::raft::LogStorageError); } } }
pin! { fn f(x: &segue::consensus::raft::MeshError) { match *x { segue::consensus::raft::MeshError::Start { .. } => {} segue::consensus::raft::MeshError::Storage { .. } => {} } } }
pin! { fn f(x: segue::consensus::raft::MeshError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<segue::consensus::raft::LogStorageError> { x } }
pin! { use segue::consensus::raft::Metrics as _; }
pin! { fn f(x: Is<segue::consensus::raft::Metrics>) -> Is<segue::consensus::metrics::Metrics> { x } }
pin! { use segue::consensus::raft::REPORT_BYTES_MAX as _; }
pin! { const _: usize = segue::consensus::raft::REPORT_BYTES_MAX; }
pin! { use segue::consensus::raft::RaftOptions as _; }
pin! { fn f(x: &segue::consensus::raft::RaftOptions) { if let segue::consensus::raft::RaftOptions { node: a0, mesh: a1, listener: a2, folder: a3, metrics: a4 } = x { is!(a0, segue_core::PeerName); is!(a1, segue::config::Mesh); is!(a2, std::net::TcpListener); is!(a3, std::path::PathBuf); is!(a4, segue::consensus::metrics::Metrics); } } }
pin! { fn f(a0: &segue::config::Config, a1: std::net::TcpListener, a2: segue::consensus::metrics::Metrics) -> std::option::Option<segue::consensus::raft::RaftOptions> { <segue::consensus::raft::RaftOptions>::of(a0, a1, a2) } }
pin! { fn f(x: segue::consensus::raft::RaftOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::consensus::raft::VOTERS_MAX as _; }
pin! { const _: usize = segue::consensus::raft::VOTERS_MAX; }
pin! { use segue::consensus::raft::start as _; }
pin! { async fn f<M>(a0: segue::consensus::raft::RaftOptions, a1: &tokio::runtime::Handle) -> std::result::Result<std::sync::Arc<dyn segue::consensus::Consensus<M>>, segue::consensus::raft::MeshError> where M: segue::consensus::StateMachine { segue::consensus::raft::start::<M>(a0, a1).await } }
pin! { use segue::durable as _; }
pin! { use segue::durable::read_json as _; }
pin! { fn f<T>(a0: &std::path::Path) -> std::io::Result<std::option::Option<T>> where T: serde::de::DeserializeOwned { segue::durable::read_json::<T>(a0) } }
pin! { use segue::durable::read_json_or_log as _; }
pin! { fn f<T>(a0: &std::path::Path, a1: &str) -> std::option::Option<T> where T: serde::de::DeserializeOwned { segue::durable::read_json_or_log::<T>(a0, a1) } }
pin! { use segue::durable::remove as _; }
pin! { fn f(a0: &std::path::Path) -> std::io::Result<()> { segue::durable::remove(a0) } }
pin! { use segue::durable::write as _; }
pin! { fn f(a0: &std::path::Path, a1: &std::path::Path, a2: &[u8]) -> std::io::Result<std::fs::File> { segue::durable::write(a0, a1, a2) } }
pin! { use segue::durable::write_json as _; }
pin! { fn f(a0: &std::path::Path, a1: &std::path::Path, a2: &impl serde::Serialize) -> std::io::Result<()> { segue::durable::write_json(a0, a1, a2) } }
pin! { use segue::durable::write_json_unsynced as _; }
pin! { fn f(a0: &std::path::Path, a1: &std::path::Path, a2: &impl serde::Serialize) -> std::io::Result<()> { segue::durable::write_json_unsynced(a0, a1, a2) } }
pin! { use segue::hands as _; }
pin! { use segue::hands::Hands as _; }
pin! { fn f(x: Is<segue::hands::Hands>) -> Is<segue::agent::Agent> { x } }
pin! { use segue::hands::Metrics as _; }
pin! { fn f(x: Is<segue::hands::Metrics>) -> Is<segue::agent::Metrics> { x } }
pin! { use segue::hands::Settings as _; }
pin! { fn f(x: Is<segue::hands::Settings>) -> Is<segue::agent::AgentOptions> { x } }
pin! { use segue::hands::hooks as _; }
pin! { use segue::hands::hooks::CommandResult as _; }
pin! { fn f(x: Is<segue::hands::hooks::CommandResult>) -> Is<segue::process::CommandResult> { x } }
pin! { use segue::hands::hooks::Fault as _; }
pin! { fn f(x: Is<segue::hands::hooks::Fault>) -> Is<segue::process::Fault> { x } }
pin! { use segue::hands::hooks::Limit as _; }
pin! { fn f<'a>(x: Is<segue::hands::hooks::Limit<'a>>) -> Is<&'a (dyn std::ops::Fn() -> std::time::Duration + std::marker::Sync)> { x } }
pin! { use segue::hands::hooks::OUTPUT_LINES_MAX as _; }
pin! { const _: usize = segue::hands::hooks::OUTPUT_LINES_MAX; }
pin! { use segue::hands::hooks::OUTPUT_LINE_BYTES_MAX as _; }
pin! { const _: usize = segue::hands::hooks::OUTPUT_LINE_BYTES_MAX; }
pin! { use segue::hands::hooks::ProcessGroup as _; }
pin! { fn f(x: Is<segue::hands::hooks::ProcessGroup>) -> Is<segue::process::ProcessGroup> { x } }
pin! { use segue::hands::hooks::Ran as _; }
pin! { fn f(x: Is<segue::hands::hooks::Ran>) -> Is<segue::process::CommandResult> { x } }
pin! { use segue::hands::hooks::end_noted as _; }
pin! { async fn f(a0: &std::path::Path) { segue::hands::hooks::end_noted(a0).await } }
pin! { use segue::hands::hooks::remove_note as _; }
pin! { fn f(a0: &std::path::Path) { segue::hands::hooks::remove_note(a0) } }
pin! { use segue::hands::hooks::run as _; }
pin! { async fn f(a0: &str, a1: &[std::string::String], a2: std::time::Duration) -> segue::process::CommandResult { segue::hands::hooks::run(a0, a1, a2).await } }
pin! { use segue::hands::hooks::run_noted as _; }
pin! { async fn f(a0: &std::path::Path, a1: &str, a2: &[std::string::String], a3: std::time::Duration) -> segue::process::CommandResult { segue::hands::hooks::run_noted(a0, a1, a2, a3).await } }
pin! { use segue::hands::hooks::run_noted_with_fault as _; }
pin! { async fn f(a0: &std::path::Path, a1: &str, a2: &[std::string::String], a3: std::time::Duration) -> (segue::process::CommandResult, std::option::Option<segue::process::Fault>) { segue::hands::hooks::run_noted_with_fault(a0, a1, a2, a3).await } }
pin! { use segue::hands::hooks::run_noted_within as _; }
pin! { async fn f(a0: &std::path::Path, a1: &str, a2: &[std::string::String], a3: segue::process::Limit<'_>) -> (segue::process::CommandResult, std::option::Option<segue::process::Fault>) { segue::hands::hooks::run_noted_within(a0, a1, a2, a3).await } }
pin! { use segue::hands::hooks::within as _; }
pin! { async fn f<T>(a0: segue::process::Limit<'_>, a1: impl std::future::Future<Output = T>) -> std::option::Option<T> { segue::hands::hooks::within::<T>(a0, a1).await } }
pin! { use segue::hands::hooks::write_note as _; }
pin! { fn f(a0: &std::path::Path, a1: &str, a2: &segue::process::ProcessGroup) { segue::hands::hooks::write_note(a0, a1, a2) } }
pin! { use segue::hands::losses as _; }
pin! { use segue::hands::losses::Count as _; }
pin! { fn f(x: Is<segue::hands::losses::Count>) -> Is<segue::agent::loss_counter::Count> { x } }
pin! { use segue::hands::losses::LossCounter as _; }
pin! { fn f(x: Is<segue::hands::losses::LossCounter>) -> Is<segue::agent::loss_counter::LossCounter> { x } }
pin! { use segue::hands::losses::LossCounters as _; }
pin! { fn f(x: Is<segue::hands::losses::LossCounters>) -> Is<segue::agent::loss_counter::LossCounters> { x } }
pin! { use segue::hands::losses::Losses as _; }
pin! { fn f(x: Is<segue::hands::losses::Losses>) -> Is<segue::agent::loss_counter::LossCounter> { x } }
pin! { use segue::intercept as _; }
pin! { use segue::intercept::InterceptError as _; }
pin! { fn f(x: &segue::intercept::InterceptError) { if let segue::intercept::InterceptError::Missing { program: a0, package: a1 } = x { is!(a0, &'static str); is!(a1, &'static str); } } }
pin! { fn f(x: &segue::intercept::InterceptError) { if let segue::intercept::InterceptError::NotRun { program: a0, error: a1 } = x { is!(a0, &'static str); is!(a1, std::io::Error); } } }
pin! { fn f(x: &segue::intercept::InterceptError) { if let segue::intercept::InterceptError::Failed { command: a0, message: a1 } = x { is!(a0, std::string::String); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue::intercept::InterceptError) { if let segue::intercept::InterceptError::StillGuarded { table: a0, pid: a1 } = x { is!(a0, std::string::String); is!(a1, u32); } } }
pin! { fn f(x: &segue::intercept::InterceptError) { if let segue::intercept::InterceptError::Io(a0, a1) = x { is!(a0, std::string::String); is!(a1, std::io::Error); } } }
pin! { fn f(x: &segue::intercept::InterceptError) { match *x { segue::intercept::InterceptError::Missing { .. } => {} segue::intercept::InterceptError::NotRun { .. } => {} segue::intercept::InterceptError::Failed { .. } => {} segue::intercept::InterceptError::StillGuarded { .. } => {} segue::intercept::InterceptError::Io { .. } => {} } } }
pin! { fn f(x: segue::intercept::InterceptError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { x } }
pin! { use segue::intercept::Plan as _; }
pin! { fn f(x: &segue::intercept::Plan) { if let segue::intercept::Plan { table: a0, mode: a1, families: a2, mark: a3, delivery_mark: a4, inbound: a5, outbound: a6 } = x { is!(a0, std::string::String); is!(a1, segue::config::InterceptMode); is!(a2, std::vec::Vec<segue::intercept::plan::Family>); is!(a3, u32); is!(a4, u32); is!(a5, std::vec::Vec<segue::intercept::plan::Rule>); is!(a6, std::vec::Vec<segue::intercept::plan::Rule>); } } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> std::string::String { <segue::intercept::Plan>::ruleset(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan, a1: &str) -> std::string::String { <segue::intercept::Plan>::standby_ruleset(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> std::string::String { <segue::intercept::Plan>::removal(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> std::string::String { <segue::intercept::Plan>::release(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> std::vec::Vec<std::vec::Vec<std::string::String>> { <segue::intercept::Plan>::routes(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> std::vec::Vec<std::vec::Vec<std::string::String>> { <segue::intercept::Plan>::route_removals(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> std::vec::Vec<[std::vec::Vec<std::string::String>; 2]> { <segue::intercept::Plan>::route_tables(a0) } }
pin! { fn f(a0: &segue::config::Config) -> std::option::Option<segue::intercept::Plan> { <segue::intercept::Plan>::of(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> u32 { <segue::intercept::Plan>::mark_mask(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> std::option::Option<&'this str> { <segue::intercept::Plan>::store_cgroup(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::Plan) -> segue::intercept::Plan { <segue::intercept::Plan>::without_store_rules(a0) } }
pin! { fn f(x: segue::intercept::Plan) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::intercept::apply as _; }
pin! { use segue::intercept::apply::InterceptError as _; }
pin! { fn f(x: Is<segue::intercept::apply::InterceptError>) -> Is<segue::intercept::InterceptError> { x } }
pin! { use segue::intercept::apply::install as _; }
pin! { fn f(a0: &segue::intercept::Plan) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::apply::install(a0) } }
pin! { use segue::intercept::apply::release as _; }
pin! { fn f(a0: &segue::intercept::Plan) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::apply::release(a0) } }
pin! { use segue::intercept::apply::remove as _; }
pin! { fn f(a0: &segue::intercept::Plan) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::apply::remove(a0) } }
pin! { use segue::intercept::guard as _; }
pin! { use segue::intercept::guard::HEARTBEAT_PERIOD as _; }
pin! { const _: std::time::Duration = segue::intercept::guard::HEARTBEAT_PERIOD; }
pin! { use segue::intercept::guard::RunLock as _; }
pin! { fn f(x: &segue::intercept::guard::RunLock) { if let segue::intercept::guard::RunLock { .. } = x { } } }
pin! { fn f(a0: &std::path::Path) -> std::result::Result<segue::intercept::guard::RunLock, segue::intercept::InterceptError> { <segue::intercept::guard::RunLock>::announce(a0) } }
pin! { fn f(a0: &std::path::Path) -> std::result::Result<segue::intercept::guard::RunLock, segue::intercept::InterceptError> { <segue::intercept::guard::RunLock>::acquire(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::guard::RunLock) -> segue_intercept::guard::ShutdownFlag { <segue::intercept::guard::RunLock>::shutdown_flag(a0) } }
pin! { fn f<'this>(a0: &'this segue::intercept::guard::RunLock) { <segue::intercept::guard::RunLock>::beat(a0) } }
pin! { fn f(x: segue::intercept::guard::RunLock) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue::intercept::guard::Running as _; }
pin! { fn f(x: Is<segue::intercept::guard::Running>) -> Is<segue::intercept::guard::RunLock> { x } }
pin! { use segue::intercept::guard::guard as _; }
pin! { fn f(a0: segue::intercept::Plan, a1: &dyn std::ops::Fn() -> std::option::Option<segue::intercept::Plan>, a2: segue::config::FailMode, a3: &std::path::Path) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::guard::guard(a0, a1, a2, a3) } }
pin! { use segue::intercept::guard::is_running as _; }
pin! { fn f(a0: &std::path::Path) -> std::result::Result<bool, segue::intercept::InterceptError> { segue::intercept::guard::is_running(a0) } }
pin! { use segue::intercept::guard::start_guarded as _; }
pin! { fn f(a0: &segue::config::Config, a1: &std::path::Path, a2: &std::path::Path, a3: prometheus::IntCounter) -> std::result::Result<std::option::Option<segue::intercept::guard::RunLock>, segue::intercept::InterceptError> { segue::intercept::guard::start_guarded(a0, a1, a2, a3) } }
pin! { use segue::intercept::guard::watched as _; }
pin! { fn f(a0: &segue::config::Config, a1: &std::path::Path, a2: &std::path::Path) -> std::result::Result<std::option::Option<segue::intercept::guard::RunLock>, segue::intercept::InterceptError> { segue::intercept::guard::watched(a0, a1, a2) } }
pin! { use segue::intercept::install as _; }
pin! { fn f(a0: &segue::intercept::Plan) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::install(a0) } }
pin! { use segue::intercept::plan as _; }
pin! { use segue::intercept::plan::Action as _; }
pin! { fn f(x: &segue::intercept::plan::Action) { if let segue::intercept::plan::Action::Accept = x { } } }
pin! { fn f(x: &segue::intercept::plan::Action) { if let segue::intercept::plan::Action::Capture(a0) = x { is!(a0, u16); } } }
pin! { fn f(x: &segue::intercept::plan::Action) { if let segue::intercept::plan::Action::Refuse = x { } } }
pin! { fn f(x: &segue::intercept::plan::Action) { match *x { segue::intercept::plan::Action::Accept { .. } => {} segue::intercept::plan::Action::Capture { .. } => {} segue::intercept::plan::Action::Refuse { .. } => {} } } }
pin! { fn f() { is!(&<segue::intercept::plan::Action>::Leave, segue::intercept::plan::Action); } }
pin! { const fn f(a0: u16) -> segue::intercept::plan::Action { <segue::intercept::plan::Action>::HandOver(a0) } }
pin! { fn f(x: segue::intercept::plan::Action) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::intercept::plan::Family as _; }
pin! { fn f(x: &segue::intercept::plan::Family) { if let segue::intercept::plan::Family::Ipv4 = x { } } }
pin! { fn f(x: &segue::intercept::plan::Family) { if let segue::intercept::plan::Family::Ipv6 = x { } } }
pin! { fn f(x: &segue::intercept::plan::Family) { match *x { segue::intercept::plan::Family::Ipv4 { .. } => {} segue::intercept::plan::Family::Ipv6 { .. } => {} } } }
pin! { fn f(x: segue::intercept::plan::Family) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::fmt::Display { x } }
pin! { use segue::intercept::plan::Match as _; }
pin! { fn f(x: &segue::intercept::plan::Match) { if let segue::intercept::plan::Match::Loopback = x { } } }
pin! { fn f(x: &segue::intercept::plan::Match) { if let segue::intercept::plan::Match::Own = x { } } }
pin! { fn f(x: &segue::intercept::plan::Match) { if let segue::intercept::plan::Match::Remote(a0) = x { is!(a0, segue::config::Cidr); } } }
pin! { fn f(x: &segue::intercept::plan::Match) { if let segue::intercept::plan::Match::Outside(a0, a1) = x { is!(a0, segue::intercept::plan::Family); is!(a1, std::vec::Vec<segue::config::Cidr>); } } }
pin! { fn f(x: &segue::intercept::plan::Match) { if let segue::intercept::plan::Match::ToStore(a0, a1) = x { is!(a0, segue::intercept::plan::Family); is!(a1, std::vec::Vec<u16>); } } }
pin! { fn f(x: &segue::intercept::plan::Match) { if let segue::intercept::plan::Match::FromStore(a0, a1, a2) = x { is!(a0, segue::intercept::plan::Family); is!(a1, segue::config::StoreProcess); is!(a2, std::vec::Vec<u16>); } } }
pin! { fn f(x: &segue::intercept::plan::Match) { match *x { segue::intercept::plan::Match::Loopback { .. } => {} segue::intercept::plan::Match::Own { .. } => {} segue::intercept::plan::Match::Remote { .. } => {} segue::intercept::plan::Match::Outside { .. } => {} segue::intercept::plan::Match::ToStore { .. } => {} segue::intercept::plan::Match::FromStore { .. } => {} } } }
pin! { fn f() { is!(&<segue::intercept::plan::Match>::Ours, segue::intercept::plan::Match); } }
pin! { const fn f(a0: segue::config::Cidr) -> segue::intercept::plan::Match { <segue::intercept::plan::Match>::Far(a0) } }
pin! { fn f(x: segue::intercept::plan::Match) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::intercept::plan::Plan as _; }
pin! { fn f(x: Is<segue::intercept::plan::Plan>) -> Is<segue::intercept::Plan> { x } }
pin! { use segue::intercept::plan::Rule as _; }
pin! { fn f(x: &segue::intercept::plan::Rule) { if let segue::intercept::plan::Rule { name: a0, action: a1, when: a2 } = x { is!(a0, std::string::String); is!(a1, segue::intercept::plan::Action); is!(a2, segue::intercept::plan::Match); } } }
pin! { fn f(x: segue::intercept::plan::Rule) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::intercept::plan::When as _; }
pin! { fn f(x: Is<segue::intercept::plan::When>) -> Is<segue::intercept::plan::Match> { x } }
pin! { use segue::intercept::pod as _; }
pin! { use segue::intercept::pod::install as _; }
pin! { fn f(a0: &[u16]) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::pod::install(a0) } }
pin! { use segue::intercept::release as _; }
pin! { fn f(a0: &segue::intercept::Plan) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::release(a0) } }
pin! { use segue::intercept::remove as _; }
pin! { fn f(a0: &segue::intercept::Plan) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::remove(a0) } }
pin! { use segue::intercept::verify as _; }
pin! { use segue::intercept::verify::Outcome as _; }
pin! { fn f(x: &segue::intercept::verify::Outcome) { if let segue::intercept::verify::Outcome::Proved = x { } } }
pin! { fn f(x: &segue::intercept::verify::Outcome) { if let segue::intercept::verify::Outcome::StandsBy = x { } } }
pin! { fn f(x: &segue::intercept::verify::Outcome) { if let segue::intercept::verify::Outcome::Unneeded(a0) = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue::intercept::verify::Outcome) { if let segue::intercept::verify::Outcome::NotProved(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::intercept::verify::Outcome) { match *x { segue::intercept::verify::Outcome::Proved { .. } => {} segue::intercept::verify::Outcome::StandsBy { .. } => {} segue::intercept::verify::Outcome::Unneeded { .. } => {} segue::intercept::verify::Outcome::NotProved { .. } => {} } } }
pin! { fn f(x: segue::intercept::verify::Outcome) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::intercept::verify::Proof as _; }
pin! { fn f(x: &segue::intercept::verify::Proof) { if let segue::intercept::verify::Proof { rule: a0, outcome: a1 } = x { is!(a0, std::string::String); is!(a1, segue::intercept::verify::Outcome); } } }
pin! { fn f(x: segue::intercept::verify::Proof) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue::intercept::verify::verify as _; }
pin! { fn f(a0: &segue::intercept::Plan, a1: &segue::config::Config) -> std::result::Result<std::vec::Vec<segue::intercept::verify::Proof>, segue::intercept::InterceptError> { segue::intercept::verify::verify(a0, a1) } }
pin! { use segue::intercept::watch as _; }
pin! { use segue::intercept::watch::Event as _; }
pin! { fn f(x: &segue::intercept::watch::Event) { if let segue::intercept::watch::Event::Changed = x { } } }
pin! { fn f(x: &segue::intercept::watch::Event) { if let segue::intercept::watch::Event::Hung(a0) = x { is!(a0, bool); } } }
pin! { fn f(x: &segue::intercept::watch::Event) { if let segue::intercept::watch::Event::SidecarEnded = x { } } }
pin! { fn f(x: &segue::intercept::watch::Event) { match *x { segue::intercept::watch::Event::Changed { .. } => {} segue::intercept::watch::Event::Hung { .. } => {} segue::intercept::watch::Event::SidecarEnded { .. } => {} } } }
pin! { fn f(x: segue::intercept::watch::Event) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::intercept::watch::REPAIRED as _; }
pin! { const _: &str = segue::intercept::watch::REPAIRED; }
pin! { use segue::intercept::watch::Watch as _; }
pin! { fn f<'a>(x: &segue::intercept::watch::Watch<'a>) { if let segue::intercept::watch::Watch { plan: a0, .. } = x { is!(a0, segue::intercept::Plan); } } }
pin! { fn f<'a>(a0: segue::intercept::Plan, a1: &'a std::path::Path, a2: &'a dyn std::ops::Fn() -> std::option::Option<segue::intercept::Plan>, a3: &'a dyn std::ops::Fn(&str)) -> segue::intercept::watch::Watch<'a> { <segue::intercept::watch::Watch<'a>>::new(a0, a1, a2, a3) } }
pin! { fn f<'a, 'this>(a0: &'this mut segue::intercept::watch::Watch<'a>, a1: &std::sync::mpsc::Sender<segue::intercept::watch::Event>, a2: &std::sync::mpsc::Receiver<segue::intercept::watch::Event>) { <segue::intercept::watch::Watch<'a>>::run(a0, a1, a2) } }
pin! { fn f<'a, 'this>(a0: &'this mut segue::intercept::watch::Watch<'a>) { <segue::intercept::watch::Watch<'a>>::release_unwanted(a0) } }
pin! { fn f<'a, 'this>(a0: &'this mut segue::intercept::watch::Watch<'a>) { <segue::intercept::watch::Watch<'a>>::release(a0) } }
pin! { fn f<'a>(x: segue::intercept::watch::Watch<'a>) -> impl std::marker::Unpin { x } }
pin! { use segue::intercept::watch::change as _; }
pin! { fn f(a0: &std::path::Path, a1: std::option::Option<&segue::intercept::Plan>, a2: impl std::ops::FnOnce() -> std::result::Result<(), segue::intercept::InterceptError>) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::watch::change(a0, a1, a2) } }
pin! { use segue::intercept::watch::wanted as _; }
pin! { fn f(a0: &std::path::Path) -> std::option::Option<std::string::String> { segue::intercept::watch::wanted(a0) } }
pin! { use segue::intercept::watch::withdraw as _; }
pin! { fn f(a0: &segue::intercept::Plan, a1: &std::path::Path, a2: impl std::ops::FnOnce() -> std::result::Result<(), segue::intercept::InterceptError>) -> std::result::Result<(), segue::intercept::InterceptError> { segue::intercept::watch::withdraw(a0, a1, a2) } }
pin! { use segue::log_throttle as _; }
pin! { use segue::log_throttle::LogThrottle as _; }
pin! { fn f(x: &segue::log_throttle::LogThrottle) { if let segue::log_throttle::LogThrottle { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::log_throttle::LogThrottle, a1: &str, a2: std::time::Instant) -> std::option::Option<u64> { <segue::log_throttle::LogThrottle>::is_due(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::log_throttle::LogThrottle, a1: &str, a2: std::time::Instant) -> std::option::Option<u64> { <segue::log_throttle::LogThrottle>::allow(a0, a1, a2) } }
pin! { fn f(x: segue::log_throttle::LogThrottle) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::log_throttle::PERIOD as _; }
pin! { const _: std::time::Duration = segue::log_throttle::PERIOD; }
pin! { use segue::losses as _; }
pin! { use segue::losses::COUNTS_MAX as _; }
pin! { const _: usize = segue::losses::COUNTS_MAX; }
pin! { use segue::losses::LossReport as _; }
pin! { fn f(x: &segue::losses::LossReport) { if let segue::losses::LossReport { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::losses::LossReport) -> u64 { <segue::losses::LossReport>::data_total(a0) } }
pin! { fn f() -> segue::losses::LossReport { <segue::losses::LossReport>::new() } }
pin! { fn f<'this>(a0: &'this segue::losses::LossReport, a1: &segue_core::Loss, a2: std::option::Option<&segue_core::PeerName>, a3: u64) { <segue::losses::LossReport>::record(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this segue::losses::LossReport, a1: &segue_core::Loss, a2: std::option::Option<&segue_core::PeerName>, a3: &segue_core::Release, a4: u64) { <segue::losses::LossReport>::record_for_rollback(a0, a1, a2, a3, a4) } }
pin! { fn f<'this>(a0: &'this segue::losses::LossReport) -> std::collections::BTreeSet<segue_core::PeerName> { <segue::losses::LossReport>::peers(a0) } }
pin! { fn f<'this>(a0: &'this segue::losses::LossReport) -> segue::relay::DataLosses { <segue::losses::LossReport>::data_totals(a0) } }
pin! { fn f<'this>(a0: &'this segue::losses::LossReport) -> segue::api::LossesStatus { <segue::losses::LossReport>::snapshot(a0) } }
pin! { fn f(x: segue::losses::LossReport) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::losses::OTHER as _; }
pin! { const _: &str = segue::losses::OTHER; }
pin! { use segue::losses::WHAT_BYTES_MAX as _; }
pin! { const _: usize = segue::losses::WHAT_BYTES_MAX; }
pin! { use segue::main as _; }
pin! { fn f() -> std::process::ExitCode { segue::main() } }
pin! { use segue::main_with as _; }
pin! { fn f(a0: impl segue_core::Protocol + 'static) -> std::process::ExitCode { segue::main_with(a0) } }
pin! { use segue::net as _; }
pin! { use segue::net::Acceptor as _; }
pin! { fn f(x: &segue::net::Acceptor) { if let segue::net::Acceptor { .. } = x { } } }
pin! { fn f(a0: std::net::TcpListener) -> std::io::Result<segue::net::Acceptor> { <segue::net::Acceptor>::new(a0) } }
pin! { async fn f<'this>(a0: &'this segue::net::Acceptor) -> std::io::Result<(std::net::TcpStream, std::net::SocketAddr)> { <segue::net::Acceptor>::accept(a0).await } }
pin! { fn f(x: segue::net::Acceptor) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::net::Listeners as _; }
pin! { fn f(x: &segue::net::Listeners) { if let segue::net::Listeners { .. } = x { } } }
pin! { fn f(a0: std::vec::Vec<std::net::TcpListener>) -> std::io::Result<segue::net::Listeners> { <segue::net::Listeners>::new(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::Listeners, a1: std::net::SocketAddr) -> std::io::Result<std::net::TcpListener> { <segue::net::Listeners>::open(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::net::Listeners, a1: std::net::SocketAddr, a2: impl std::ops::FnOnce(std::net::SocketAddr) -> std::io::Result<std::net::TcpListener>) -> std::io::Result<std::net::TcpListener> { <segue::net::Listeners>::open_or(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::net::Listeners, a1: std::net::SocketAddr) { <segue::net::Listeners>::close(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::net::Listeners) { <segue::net::Listeners>::close_all(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::Listeners) -> std::vec::Vec<std::net::SocketAddr> { <segue::net::Listeners>::close_unclaimed(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::Listeners) -> std::io::Result<std::vec::Vec<std::os::fd::OwnedFd>> { <segue::net::Listeners>::copies(a0) } }
pin! { fn f(x: segue::net::Listeners) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::net::accept as _; }
pin! { use segue::net::accept::Listener as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Sync where Other: segue::net::accept::Listener { x } }
pin! { struct Own<T>(T); impl<Other> segue::net::accept::Listener for Own<Other> where Other: segue::net::accept::Listener, Self: std::marker::Sync { type Stream = Other::Stream; fn next(self: &Self) -> impl std::future::Future<Output = std::io::Result<Self::Stream>> + std::marker::Send { async { loop {} } } } }
pin! { use segue::net::accept::Place as _; }
pin! { fn f(x: &segue::net::accept::Place) { if let segue::net::accept::Place { .. } = x { } } }
pin! { async fn f<'this, T>(a0: &'this segue::net::accept::Place, a1: impl std::future::Future<Output = T>) -> T { <segue::net::accept::Place>::answer::<T>(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::net::accept::Place) { <segue::net::accept::Place>::needed(a0).await } }
pin! { fn f(x: segue::net::accept::Place) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::net::accept::Places as _; }
pin! { fn f(x: &segue::net::accept::Places) { if let segue::net::accept::Places { .. } = x { } } }
pin! { fn f(a0: usize) -> std::sync::Arc<segue::net::accept::Places> { <segue::net::accept::Places>::new(a0) } }
pin! { async fn f<'this, L>(a0: &'this std::sync::Arc<segue::net::accept::Places>, a1: &L, a2: &tokio_util::sync::CancellationToken, a3: &str) -> std::option::Option<(L::Stream, segue::net::accept::Place)> where L: segue::net::accept::Listener { <segue::net::accept::Places>::accept::<L>(a0, a1, a2, a3).await } }
pin! { fn f(x: segue::net::accept::Places) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::net::bounded as _; }
pin! { use segue::net::bounded::next as _; }
pin! { async fn f(a0: &tokio::net::TcpListener, a1: &std::sync::Arc<tokio::sync::Semaphore>, a2: &tokio_util::sync::CancellationToken, a3: &str) -> std::option::Option<(tokio::net::TcpStream, tokio::sync::OwnedSemaphorePermit)> { segue::net::bounded::next(a0, a1, a2, a3).await } }
pin! { use segue::net::dial as _; }
pin! { async fn f(a0: &str, a1: std::time::Duration) -> std::io::Result<tokio::net::TcpStream> { segue::net::dial(a0, a1).await } }
pin! { use segue::net::dial_with as _; }
pin! { async fn f(a0: &str, a1: std::option::Option<u32>, a2: std::time::Duration) -> std::io::Result<tokio::net::TcpStream> { segue::net::dial_with(a0, a1, a2).await } }
pin! { use segue::net::files as _; }
pin! { use segue::net::files::open as _; }
pin! { fn f() -> std::option::Option<usize> { segue::net::files::open() } }
pin! { use segue::net::files::raise_limit as _; }
pin! { fn f(a0: usize) -> usize { segue::net::files::raise_limit(a0) } }
pin! { use segue::net::inherit as _; }
pin! { use segue::net::inherit::from_service_manager as _; }
pin! { fn f(a0: listenfd::ListenFd) -> std::io::Result<std::vec::Vec<std::net::TcpListener>> { segue::net::inherit::from_service_manager(a0) } }
pin! { use segue::net::inherit::receive as _; }
pin! { fn f(a0: &std::os::unix::net::UnixStream) -> std::io::Result<std::vec::Vec<std::net::TcpListener>> { segue::net::inherit::receive(a0) } }
pin! { use segue::net::inherit::send as _; }
pin! { fn f(a0: &std::os::unix::net::UnixStream, a1: &[std::os::fd::OwnedFd]) -> std::io::Result<()> { segue::net::inherit::send(a0, a1) } }
pin! { use segue::net::is_blocked as _; }
pin! { fn f(a0: &std::io::Error) -> bool { segue::net::is_blocked(a0) } }
pin! { use segue::net::listeners as _; }
pin! { use segue::net::listeners::Listeners as _; }
pin! { fn f(x: Is<segue::net::listeners::Listeners>) -> Is<segue::net::Listeners> { x } }
pin! { use segue::net::orig_dst as _; }
pin! { use segue::net::orig_dst::original_destination as _; }
pin! { fn f(a0: &tokio::net::TcpStream) -> std::io::Result<std::option::Option<std::net::SocketAddr>> { segue::net::orig_dst::original_destination(a0) } }
pin! { use segue::net::original as _; }
pin! { use segue::net::original::original_destination as _; }
pin! { fn f(a0: &tokio::net::TcpStream) -> std::io::Result<std::option::Option<std::net::SocketAddr>> { segue::net::original::original_destination(a0) } }
pin! { use segue::net::pipes as _; }
pin! { use segue::net::pipes::LentPipe as _; }
pin! { fn f<'a>(x: Is<segue::net::pipes::LentPipe<'a>>) -> Is<segue::net::pipes::PooledPipe<'a>> { x } }
pin! { use segue::net::pipes::PIPE_BYTES as _; }
pin! { const _: usize = segue::net::pipes::PIPE_BYTES; }
pin! { use segue::net::pipes::PIPE_FILES as _; }
pin! { const _: usize = segue::net::pipes::PIPE_FILES; }
pin! { use segue::net::pipes::PipePool as _; }
pin! { fn f(x: &segue::net::pipes::PipePool) { if let segue::net::pipes::PipePool { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::net::pipes::PipePool) -> std::option::Option<segue::net::pipes::PooledPipe<'this>> { <segue::net::pipes::PipePool>::lend(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::pipes::PipePool) -> usize { <segue::net::pipes::PipePool>::lent(a0) } }
pin! { const fn f(a0: usize) -> segue::net::pipes::PipePool { <segue::net::pipes::PipePool>::new(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::pipes::PipePool, a1: usize) { <segue::net::pipes::PipePool>::set_pipes_max(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::net::pipes::PipePool) -> usize { <segue::net::pipes::PipePool>::pipes_max(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::pipes::PipePool) -> std::option::Option<segue::net::pipes::PooledPipe<'this>> { <segue::net::pipes::PipePool>::acquire(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::pipes::PipePool) -> usize { <segue::net::pipes::PipePool>::in_use(a0) } }
pin! { fn f<'this>(a0: &'this segue::net::pipes::PipePool) -> u64 { <segue::net::pipes::PipePool>::take_refused(a0) } }
pin! { fn f(x: segue::net::pipes::PipePool) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue::net::pipes::Pipes as _; }
pin! { fn f(x: Is<segue::net::pipes::Pipes>) -> Is<segue::net::pipes::PipePool> { x } }
pin! { use segue::net::pipes::PooledPipe as _; }
pin! { fn f<'a>(x: &segue::net::pipes::PooledPipe<'a>) { if let segue::net::pipes::PooledPipe { .. } = x { } } }
pin! { const fn f<'this>(a0: &'this segue::net::pipes::PooledPipe<'static>) -> usize { <segue::net::pipes::PooledPipe<'static>>::held_bytes(a0) } }
pin! { const fn f<'this>(a0: &'this segue::net::pipes::PooledPipe<'static>) -> usize { <segue::net::pipes::PooledPipe<'static>>::buffered_bytes(a0) } }
pin! { fn f<'this>(a0: &'this mut segue::net::pipes::PooledPipe<'static>, a1: impl std::os::fd::AsFd) -> std::io::Result<usize> { <segue::net::pipes::PooledPipe<'static>>::fill(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue::net::pipes::PooledPipe<'static>, a1: impl std::os::fd::AsFd) -> std::io::Result<usize> { <segue::net::pipes::PooledPipe<'static>>::drain(a0, a1) } }
pin! { fn f<'a>(x: segue::net::pipes::PooledPipe<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue::net::prepare as _; }
pin! { fn f(a0: &impl std::os::fd::AsFd) -> std::io::Result<()> { segue::net::prepare(a0) } }
pin! { use segue::net::prepare_accepted as _; }
pin! { fn f(a0: &impl std::os::fd::AsFd) -> std::io::Result<()> { segue::net::prepare_accepted(a0) } }
pin! { use segue::net::rlimit as _; }
pin! { use segue::net::rlimit::open as _; }
pin! { fn f() -> std::option::Option<usize> { segue::net::rlimit::open() } }
pin! { use segue::net::rlimit::raise_limit as _; }
pin! { fn f(a0: usize) -> usize { segue::net::rlimit::raise_limit(a0) } }
pin! { use segue::net::set_tcp_options as _; }
pin! { fn f(a0: &impl std::os::fd::AsFd) -> std::io::Result<()> { segue::net::set_tcp_options(a0) } }
pin! { use segue::net::source_ip as _; }
pin! { fn f(a0: std::net::SocketAddr) -> std::io::Result<std::net::IpAddr> { segue::net::source_ip(a0) } }
pin! { use segue::net::transparent as _; }
pin! { use segue::net::transparent::bind as _; }
pin! { fn f(a0: std::net::SocketAddr, a1: bool) -> std::io::Result<std::net::TcpListener> { segue::net::transparent::bind(a0, a1) } }
pin! { use segue::net::transparent::dial_as_other_host as _; }
pin! { async fn f(a0: &str, a1: std::net::IpAddr, a2: std::option::Option<u32>, a3: std::time::Duration) -> std::io::Result<tokio::net::TcpStream> { segue::net::transparent::dial_as_other_host(a0, a1, a2, a3).await } }
pin! { use segue::net::transparent::dial_from as _; }
pin! { async fn f(a0: std::net::IpAddr, a1: std::net::SocketAddr, a2: u32, a3: std::time::Duration) -> std::io::Result<tokio::net::TcpStream> { segue::net::transparent::dial_from(a0, a1, a2, a3).await } }
pin! { use segue::net::transparent::dial_in_the_name_of as _; }
pin! { async fn f(a0: std::net::IpAddr, a1: std::net::SocketAddr, a2: u32, a3: std::time::Duration) -> std::io::Result<tokio::net::TcpStream> { segue::net::transparent::dial_in_the_name_of(a0, a1, a2, a3).await } }
pin! { use segue::net::transparent::dial_marked as _; }
pin! { async fn f(a0: &str, a1: u32, a2: std::time::Duration) -> std::io::Result<tokio::net::TcpStream> { segue::net::transparent::dial_marked(a0, a1, a2).await } }
pin! { use segue::net::transparent::everywhere as _; }
pin! { const fn f(a0: bool) -> std::net::IpAddr { segue::net::transparent::everywhere(a0) } }
pin! { use segue::net::transparent::loopback as _; }
pin! { const fn f(a0: bool) -> std::net::IpAddr { segue::net::transparent::loopback(a0) } }
pin! { use segue::net::transparent::unspecified as _; }
pin! { const fn f(a0: bool) -> std::net::IpAddr { segue::net::transparent::unspecified(a0) } }
pin! { use segue::net::unix as _; }
pin! { use segue::net::unix::listen as _; }
pin! { fn f(a0: &std::path::Path, a1: std::option::Option<u32>) -> std::io::Result<std::os::unix::net::UnixListener> { segue::net::unix::listen(a0, a1) } }
pin! { use segue::peers as _; }
pin! { use segue::peers::Known as _; }
pin! { fn f(x: Is<segue::peers::Known>) -> Is<segue::stores::directory::ResolvedRelease> { x } }
pin! { use segue::peers::Peers as _; }
pin! { fn f(x: Is<segue::peers::Peers>) -> Is<segue::stores::directory::NodeDirectory> { x } }
pin! { use segue::process as _; }
pin! { use segue::process::CommandResult as _; }
pin! { fn f(x: &segue::process::CommandResult) { if let segue::process::CommandResult { ended: a0, output: a1, errors: a2 } = x { is!(a0, std::result::Result<(), std::string::String>); is!(a1, std::vec::Vec<std::string::String>); is!(a2, std::vec::Vec<std::string::String>); } } }
pin! { fn f<'this>(a0: &'this segue::process::CommandResult) -> std::result::Result<(), std::string::String> { <segue::process::CommandResult>::explained(a0) } }
pin! { fn f(x: segue::process::CommandResult) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::process::Fault as _; }
pin! { fn f(x: &segue::process::Fault) { if let segue::process::Fault::NotStarted = x { } } }
pin! { fn f(x: &segue::process::Fault) { if let segue::process::Fault::Failed = x { } } }
pin! { fn f(x: &segue::process::Fault) { if let segue::process::Fault::TimedOut = x { } } }
pin! { fn f(x: &segue::process::Fault) { match *x { segue::process::Fault::NotStarted { .. } => {} segue::process::Fault::Failed { .. } => {} segue::process::Fault::TimedOut { .. } => {} } } }
pin! { fn f(x: segue::process::Fault) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::process::Limit as _; }
pin! { fn f<'a>(x: Is<segue::process::Limit<'a>>) -> Is<&'a (dyn std::ops::Fn() -> std::time::Duration + std::marker::Sync)> { x } }
pin! { use segue::process::OUTPUT_LINES_MAX as _; }
pin! { const _: usize = segue::process::OUTPUT_LINES_MAX; }
pin! { use segue::process::OUTPUT_LINE_BYTES_MAX as _; }
pin! { const _: usize = segue::process::OUTPUT_LINE_BYTES_MAX; }
pin! { use segue::process::ProcessGroup as _; }
pin! { fn f(x: &segue::process::ProcessGroup) { if let segue::process::ProcessGroup { .. } = x { } } }
pin! { fn f(a0: &mut tokio::process::Command) -> std::io::Result<(tokio::process::Child, segue::process::ProcessGroup)> { <segue::process::ProcessGroup>::spawn(a0) } }
pin! { fn f<'this>(a0: &'this mut segue::process::ProcessGroup) { <segue::process::ProcessGroup>::release(a0) } }
pin! { async fn f(a0: segue::process::ProcessGroup, a1: &mut tokio::process::Child) { <segue::process::ProcessGroup>::end(a0, a1).await } }
pin! { fn f(x: segue::process::ProcessGroup) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::process::end_noted as _; }
pin! { async fn f(a0: &std::path::Path) { segue::process::end_noted(a0).await } }
pin! { use segue::process::remove_note as _; }
pin! { fn f(a0: &std::path::Path) { segue::process::remove_note(a0) } }
pin! { use segue::process::run as _; }
pin! { async fn f(a0: &str, a1: &[std::string::String], a2: std::time::Duration) -> segue::process::CommandResult { segue::process::run(a0, a1, a2).await } }
pin! { use segue::process::run_noted as _; }
pin! { async fn f(a0: &std::path::Path, a1: &str, a2: &[std::string::String], a3: std::time::Duration) -> segue::process::CommandResult { segue::process::run_noted(a0, a1, a2, a3).await } }
pin! { use segue::process::run_noted_with_fault as _; }
pin! { async fn f(a0: &std::path::Path, a1: &str, a2: &[std::string::String], a3: std::time::Duration) -> (segue::process::CommandResult, std::option::Option<segue::process::Fault>) { segue::process::run_noted_with_fault(a0, a1, a2, a3).await } }
pin! { use segue::process::run_noted_within as _; }
pin! { async fn f(a0: &std::path::Path, a1: &str, a2: &[std::string::String], a3: segue::process::Limit<'_>) -> (segue::process::CommandResult, std::option::Option<segue::process::Fault>) { segue::process::run_noted_within(a0, a1, a2, a3).await } }
pin! { use segue::process::within as _; }
pin! { async fn f<T>(a0: segue::process::Limit<'_>, a1: impl std::future::Future<Output = T>) -> std::option::Option<T> { segue::process::within::<T>(a0, a1).await } }
pin! { use segue::process::write_note as _; }
pin! { fn f(a0: &std::path::Path, a1: &str, a2: &segue::process::ProcessGroup) { segue::process::write_note(a0, a1, a2) } }
pin! { use segue::protocol as _; }
pin! { use segue::protocol::Answer as _; }
pin! { fn f(x: Is<segue::protocol::Answer>) -> Is<segue_core::Answer> { x } }
pin! { use segue::protocol::Capabilities as _; }
pin! { fn f(x: Is<segue::protocol::Capabilities>) -> Is<segue_core::Capabilities> { x } }
pin! { use segue::protocol::Capability as _; }
pin! { fn f(x: Is<segue::protocol::Capability>) -> Is<segue_core::Capability> { x } }
pin! { use segue::protocol::Change as _; }
pin! { fn f(x: Is<segue::protocol::Change>) -> Is<segue_core::Change> { x } }
pin! { use segue::protocol::Content as _; }
pin! { fn f(x: Is<segue::protocol::Content>) -> Is<segue_core::Content> { x } }
pin! { use segue::protocol::Effect as _; }
pin! { fn f(x: Is<segue::protocol::Effect>) -> Is<segue_core::Effect> { x } }
pin! { use segue::protocol::Effects as _; }
pin! { fn f(x: Is<segue::protocol::Effects>) -> Is<segue_core::Effects> { x } }
pin! { use segue::protocol::End as _; }
pin! { fn f(x: Is<segue::protocol::End>) -> Is<segue_core::End> { x } }
pin! { use segue::protocol::Fact as _; }
pin! { fn f(x: Is<segue::protocol::Fact>) -> Is<segue_core::Fact> { x } }
pin! { use segue::protocol::Fault as _; }
pin! { fn f(x: Is<segue::protocol::Fault>) -> Is<segue_core::Fault> { x } }
pin! { use segue::protocol::FaultKind as _; }
pin! { fn f(x: Is<segue::protocol::FaultKind>) -> Is<segue_core::FaultKind> { x } }
pin! { use segue::protocol::Flow as _; }
pin! { fn f(x: Is<segue::protocol::Flow>) -> Is<segue_core::Flow> { x } }
pin! { use segue::protocol::Grade as _; }
pin! { fn f(x: Is<segue::protocol::Grade>) -> Is<segue_core::Grade> { x } }
pin! { use segue::protocol::Held as _; }
pin! { fn f(x: Is<segue::protocol::Held>) -> Is<segue_core::Held> { x } }
pin! { use segue::protocol::Hints as _; }
pin! { fn f(x: Is<segue::protocol::Hints>) -> Is<segue_core::Hints> { x } }
pin! { use segue::protocol::Limits as _; }
pin! { fn f(x: Is<segue::protocol::Limits>) -> Is<segue_core::Limits> { x } }
pin! { use segue::protocol::Loss as _; }
pin! { fn f(x: Is<segue::protocol::Loss>) -> Is<segue_core::Loss> { x } }
pin! { use segue::protocol::LossKind as _; }
pin! { fn f(x: Is<segue::protocol::LossKind>) -> Is<segue_core::LossKind> { x } }
pin! { use segue::protocol::LossPolicy as _; }
pin! { fn f(x: Is<segue::protocol::LossPolicy>) -> Is<segue_core::LossPolicy> { x } }
pin! { use segue::protocol::Mode as _; }
pin! { fn f(x: Is<segue::protocol::Mode>) -> Is<segue_core::Mode> { x } }
pin! { use segue::protocol::Module as _; }
pin! { fn f(x: Is<segue::protocol::Module>) -> Is<segue_core::Module> { x } }
pin! { use segue::protocol::Note as _; }
pin! { fn f(x: Is<segue::protocol::Note>) -> Is<segue_core::Note> { x } }
pin! { use segue::protocol::ParseReleaseError as _; }
pin! { fn f(x: Is<segue::protocol::ParseReleaseError>) -> Is<segue_core::ParseReleaseError> { x } }
pin! { use segue::protocol::Part as _; }
pin! { fn f(x: Is<segue::protocol::Part>) -> Is<segue_core::Part> { x } }
pin! { use segue::protocol::PeerName as _; }
pin! { fn f(x: Is<segue::protocol::PeerName>) -> Is<std::sync::Arc<str>> { x } }
pin! { use segue::protocol::PeerSettings as _; }
pin! { fn f(x: Is<segue::protocol::PeerSettings>) -> Is<segue_core::PeerSettings> { x } }
pin! { use segue::protocol::Protocol as _; }
pin! { use segue::protocol::Question as _; }
pin! { fn f(x: Is<segue::protocol::Question>) -> Is<segue_core::Question> { x } }
pin! { use segue::protocol::Refusal as _; }
pin! { fn f(x: Is<segue::protocol::Refusal>) -> Is<segue_core::Refusal> { x } }
pin! { use segue::protocol::Release as _; }
pin! { fn f(x: Is<segue::protocol::Release>) -> Is<segue_core::Release> { x } }
pin! { use segue::protocol::Reply as _; }
pin! { fn f(x: Is<segue::protocol::Reply>) -> Is<segue_core::Reply> { x } }
pin! { use segue::protocol::RoleMessage as _; }
pin! { fn f(x: Is<segue::protocol::RoleMessage>) -> Is<segue_core::RoleMessage> { x } }
pin! { use segue::protocol::SecondConnection as _; }
pin! { fn f(x: Is<segue::protocol::SecondConnection>) -> Is<segue_core::SecondConnection> { x } }
pin! { use segue::protocol::Session as _; }
pin! { use segue::protocol::Shadowed as _; }
pin! { fn f(x: Is<segue::protocol::Shadowed>) -> Is<segue_core::Shadowed> { x } }
pin! { use segue::protocol::Side as _; }
pin! { fn f(x: Is<segue::protocol::Side>) -> Is<segue_core::Side> { x } }
pin! { use segue::protocol::StreamKey as _; }
pin! { fn f(x: Is<segue::protocol::StreamKey>) -> Is<segue_core::StreamKey> { x } }
pin! { use segue::protocol::StreamPosition as _; }
pin! { fn f(x: Is<segue::protocol::StreamPosition>) -> Is<segue_core::StreamPosition> { x } }
pin! { use segue::protocol::TappedMessage as _; }
pin! { fn f(x: Is<segue::protocol::TappedMessage>) -> Is<segue_core::TappedMessage> { x } }
pin! { use segue::protocol::TappedWord as _; }
pin! { fn f(x: Is<segue::protocol::TappedWord>) -> Is<segue_core::TappedWord> { x } }
pin! { use segue::protocol::UnknownSetting as _; }
pin! { fn f(x: Is<segue::protocol::UnknownSetting>) -> Is<segue_core::UnknownSetting> { x } }
pin! { use segue::protocol::Untold as _; }
pin! { fn f(x: Is<segue::protocol::Untold>) -> Is<segue_core::Untold> { x } }
pin! { use segue::protocol::Verdict as _; }
pin! { fn f(x: Is<segue::protocol::Verdict>) -> Is<segue_core::Verdict> { x } }
pin! { use segue::protocol::buffer as _; }
pin! { use segue::protocol::buffer::reserve_sparingly as _; }
pin! { fn f(a0: &mut bytes::BytesMut, a1: usize) { segue::protocol::buffer::reserve_sparingly(a0, a1) } }
pin! { use segue::protocol::buffer::shrink as _; }
pin! { fn f(a0: &mut bytes::BytesMut) { segue::protocol::buffer::shrink(a0) } }
pin! { use segue::protocol::buffer::take as _; }
pin! { fn f(a0: &mut bytes::BytesMut) -> bytes::BytesMut { segue::protocol::buffer::take(a0) } }
pin! { use segue::protocol::buffer::used_bytes as _; }
pin! { fn f(a0: &bytes::BytesMut) -> usize { segue::protocol::buffer::used_bytes(a0) } }
pin! { use segue::protocol::capabilities as _; }
pin! { use segue::protocol::capabilities::Capabilities as _; }
pin! { fn f(x: Is<segue::protocol::capabilities::Capabilities>) -> Is<segue_core::Capabilities> { x } }
pin! { use segue::protocol::capabilities::Capability as _; }
pin! { fn f(x: Is<segue::protocol::capabilities::Capability>) -> Is<segue_core::Capability> { x } }
pin! { use segue::protocol::capabilities::Fact as _; }
pin! { fn f(x: Is<segue::protocol::capabilities::Fact>) -> Is<segue_core::Fact> { x } }
pin! { use segue::protocol::capabilities::Module as _; }
pin! { fn f(x: Is<segue::protocol::capabilities::Module>) -> Is<segue_core::Module> { x } }
pin! { use segue::protocol::capabilities::Reply as _; }
pin! { fn f(x: Is<segue::protocol::capabilities::Reply>) -> Is<segue_core::Reply> { x } }
pin! { use segue::protocol::capabilities::Untold as _; }
pin! { fn f(x: Is<segue::protocol::capabilities::Untold>) -> Is<segue_core::Untold> { x } }
pin! { use segue::protocol::capabilities::includes as _; }
pin! { const fn f(a0: u64, a1: u64) -> bool { segue::protocol::capabilities::includes(a0, a1) } }
pin! { use segue::protocol::carry as _; }
pin! { use segue::protocol::carry::Carrier as _; }
pin! { use segue::protocol::carry::Confirmations as _; }
pin! { use segue::protocol::carry::Cursor as _; }
pin! { fn f(x: Is<segue::protocol::carry::Cursor>) -> Is<segue_core::carry::Cursor> { x } }
pin! { use segue::protocol::carry::Memory as _; }
pin! { use segue::protocol::carry::Origin as _; }
pin! { fn f(x: Is<segue::protocol::carry::Origin>) -> Is<segue_core::carry::Origin> { x } }
pin! { use segue::protocol::carry::Output as _; }
pin! { fn f(x: Is<segue::protocol::carry::Output>) -> Is<segue_core::carry::Output> { x } }
pin! { use segue::protocol::carry::PROBE_CLIENT as _; }
pin! { const _: &str = segue::protocol::carry::PROBE_CLIENT; }
pin! { use segue::protocol::carry::Pace as _; }
pin! { fn f(x: Is<segue::protocol::carry::Pace>) -> Is<segue_core::carry::Pace> { x } }
pin! { use segue::protocol::carry::Part as _; }
pin! { fn f(x: Is<segue::protocol::carry::Part>) -> Is<segue_core::carry::Part> { x } }
pin! { use segue::protocol::carry::Replay as _; }
pin! { fn f(x: Is<segue::protocol::carry::Replay>) -> Is<segue_core::carry::Replay> { x } }
pin! { use segue::protocol::carry::Script as _; }
pin! { fn f(x: Is<segue::protocol::carry::Script>) -> Is<segue_core::carry::Script> { x } }
pin! { use segue::protocol::carry::Standing as _; }
pin! { fn f(x: Is<segue::protocol::carry::Standing>) -> Is<segue_core::carry::Standing> { x } }
pin! { use segue::protocol::change as _; }
pin! { use segue::protocol::change::Change as _; }
pin! { fn f(x: Is<segue::protocol::change::Change>) -> Is<segue_core::Change> { x } }
pin! { use segue::protocol::change::LossKind as _; }
pin! { fn f(x: Is<segue::protocol::change::LossKind>) -> Is<segue_core::LossKind> { x } }
pin! { use segue::protocol::change::Part as _; }
pin! { fn f(x: Is<segue::protocol::change::Part>) -> Is<segue_core::Part> { x } }
pin! { use segue::protocol::effect as _; }
pin! { use segue::protocol::effect::Answer as _; }
pin! { fn f(x: Is<segue::protocol::effect::Answer>) -> Is<segue_core::Answer> { x } }
pin! { use segue::protocol::effect::CommandNames as _; }
pin! { fn f(x: Is<segue::protocol::effect::CommandNames>) -> Is<std::result::Result<std::vec::Vec<std::option::Option<std::string::String>>, std::string::String>> { x } }
pin! { use segue::protocol::effect::Content as _; }
pin! { fn f(x: Is<segue::protocol::effect::Content>) -> Is<segue_core::Content> { x } }
pin! { use segue::protocol::effect::Effect as _; }
pin! { fn f(x: Is<segue::protocol::effect::Effect>) -> Is<segue_core::Effect> { x } }
pin! { use segue::protocol::effect::Effects as _; }
pin! { fn f(x: Is<segue::protocol::effect::Effects>) -> Is<segue_core::Effects> { x } }
pin! { use segue::protocol::effect::End as _; }
pin! { fn f(x: Is<segue::protocol::effect::End>) -> Is<segue_core::End> { x } }
pin! { use segue::protocol::effect::Held as _; }
pin! { fn f(x: Is<segue::protocol::effect::Held>) -> Is<segue_core::Held> { x } }
pin! { use segue::protocol::effect::Note as _; }
pin! { fn f(x: Is<segue::protocol::effect::Note>) -> Is<segue_core::Note> { x } }
pin! { use segue::protocol::effect::PeerName as _; }
pin! { fn f(x: Is<segue::protocol::effect::PeerName>) -> Is<std::sync::Arc<str>> { x } }
pin! { use segue::protocol::effect::Question as _; }
pin! { fn f(x: Is<segue::protocol::effect::Question>) -> Is<segue_core::Question> { x } }
pin! { use segue::protocol::effect::RoleMessage as _; }
pin! { fn f(x: Is<segue::protocol::effect::RoleMessage>) -> Is<segue_core::RoleMessage> { x } }
pin! { use segue::protocol::effect::Shadowed as _; }
pin! { fn f(x: Is<segue::protocol::effect::Shadowed>) -> Is<segue_core::Shadowed> { x } }
pin! { use segue::protocol::effect::StreamKey as _; }
pin! { fn f(x: Is<segue::protocol::effect::StreamKey>) -> Is<segue_core::StreamKey> { x } }
pin! { use segue::protocol::fault as _; }
pin! { use segue::protocol::fault::Fault as _; }
pin! { fn f(x: Is<segue::protocol::fault::Fault>) -> Is<segue_core::Fault> { x } }
pin! { use segue::protocol::fault::FaultKind as _; }
pin! { fn f(x: Is<segue::protocol::fault::FaultKind>) -> Is<segue_core::FaultKind> { x } }
pin! { use segue::protocol::fault::Refusal as _; }
pin! { fn f(x: Is<segue::protocol::fault::Refusal>) -> Is<segue_core::Refusal> { x } }
pin! { use segue::protocol::limits as _; }
pin! { use segue::protocol::limits::Limits as _; }
pin! { fn f(x: Is<segue::protocol::limits::Limits>) -> Is<segue_core::Limits> { x } }
pin! { use segue::protocol::loss as _; }
pin! { use segue::protocol::loss::Grade as _; }
pin! { fn f(x: Is<segue::protocol::loss::Grade>) -> Is<segue_core::Grade> { x } }
pin! { use segue::protocol::loss::Loss as _; }
pin! { fn f(x: Is<segue::protocol::loss::Loss>) -> Is<segue_core::Loss> { x } }
pin! { use segue::protocol::loss::LossPolicy as _; }
pin! { fn f(x: Is<segue::protocol::loss::LossPolicy>) -> Is<segue_core::LossPolicy> { x } }
pin! { use segue::protocol::protocol as _; }
pin! { use segue::protocol::protocol::Flow as _; }
pin! { fn f(x: Is<segue::protocol::protocol::Flow>) -> Is<segue_core::Flow> { x } }
pin! { use segue::protocol::protocol::Hints as _; }
pin! { fn f(x: Is<segue::protocol::protocol::Hints>) -> Is<segue_core::Hints> { x } }
pin! { use segue::protocol::protocol::Mode as _; }
pin! { fn f(x: Is<segue::protocol::protocol::Mode>) -> Is<segue_core::Mode> { x } }
pin! { use segue::protocol::protocol::PeerSettings as _; }
pin! { fn f(x: Is<segue::protocol::protocol::PeerSettings>) -> Is<segue_core::PeerSettings> { x } }
pin! { use segue::protocol::protocol::Protocol as _; }
pin! { use segue::protocol::protocol::SecondConnection as _; }
pin! { fn f(x: Is<segue::protocol::protocol::SecondConnection>) -> Is<segue_core::SecondConnection> { x } }
pin! { use segue::protocol::protocol::Session as _; }
pin! { use segue::protocol::protocol::StreamPosition as _; }
pin! { fn f(x: Is<segue::protocol::protocol::StreamPosition>) -> Is<segue_core::StreamPosition> { x } }
pin! { use segue::protocol::protocol::UnknownSetting as _; }
pin! { fn f(x: Is<segue::protocol::protocol::UnknownSetting>) -> Is<segue_core::UnknownSetting> { x } }
pin! { use segue::protocol::release as _; }
pin! { use segue::protocol::release::ParseReleaseError as _; }
pin! { fn f(x: Is<segue::protocol::release::ParseReleaseError>) -> Is<segue_core::ParseReleaseError> { x } }
pin! { use segue::protocol::release::Release as _; }
pin! { fn f(x: Is<segue::protocol::release::Release>) -> Is<segue_core::Release> { x } }
pin! { use segue::protocol::release::Verdict as _; }
pin! { fn f(x: Is<segue::protocol::release::Verdict>) -> Is<segue_core::Verdict> { x } }
pin! { use segue::protocol::tap as _; }
pin! { use segue::protocol::tap::Excerpt as _; }
pin! { fn f(x: Is<segue::protocol::tap::Excerpt>) -> Is<segue_core::tap::Excerpt> { x } }
pin! { use segue::protocol::tap::TappedMessage as _; }
pin! { fn f(x: Is<segue::protocol::tap::TappedMessage>) -> Is<segue_core::TappedMessage> { x } }
pin! { use segue::protocol::tap::TappedWord as _; }
pin! { fn f(x: Is<segue::protocol::tap::TappedWord>) -> Is<segue_core::TappedWord> { x } }
pin! { use segue::registry as _; }
pin! { use segue::registry::DescriptionError as _; }
pin! { fn f(x: &segue::registry::DescriptionError) { if let segue::registry::DescriptionError::Unreadable(a0, a1) = x { is!(a0, std::path::PathBuf); is!(a1, std::io::Error); } } }
pin! { fn f(x: &segue::registry::DescriptionError) { if let segue::registry::DescriptionError::TooLarge(a0) = x { is!(a0, std::path::PathBuf); } } }
pin! { fn f(x: &segue::registry::DescriptionError) { if let segue::registry::DescriptionError::Unknown(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::registry::DescriptionError) { if let segue::registry::DescriptionError::Mistakes(a0) = x { is!(a0, std::vec::Vec<segue_described::Diagnostic>); } } }
pin! { fn f(x: &segue::registry::DescriptionError) { match *x { segue::registry::DescriptionError::Unreadable { .. } => {} segue::registry::DescriptionError::TooLarge { .. } => {} segue::registry::DescriptionError::Unknown { .. } => {} segue::registry::DescriptionError::Mistakes { .. } => {} } } }
pin! { fn f(x: segue::registry::DescriptionError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::fmt::Display { x } }
pin! { use segue::registry::StoreFamily as _; }
pin! { fn f(x: &segue::registry::StoreFamily) { if let segue::registry::StoreFamily { protocol: a0, probe: a1, driver: a2 } = x { is!(a0, std::sync::Arc<dyn segue_core::Protocol>); is!(a1, std::option::Option<std::sync::Arc<dyn segue::stores::driver::Probe>>); is!(a2, fn(segue::stores::directory::DriverOptions) -> std::sync::Arc<dyn segue::stores::driver::Driver>); } } }
pin! { fn f(x: segue::registry::StoreFamily) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::registry::add as _; }
pin! { fn f(a0: std::sync::Arc<dyn segue_core::Protocol>) { segue::registry::add(a0) } }
pin! { use segue::registry::add_described as _; }
pin! { fn f(a0: &str, a1: &std::path::Path) -> std::result::Result<(), segue::registry::DescriptionError> { segue::registry::add_described(a0, a1) } }
pin! { use segue::registry::description as _; }
pin! { fn f(a0: &str, a1: &std::path::Path) -> std::result::Result<segue_described::Described, segue::registry::DescriptionError> { segue::registry::description(a0, a1) } }
pin! { use segue::registry::driver as _; }
pin! { fn f(a0: &segue::config::Config, a1: std::sync::Arc<segue::stores::directory::NodeDirectory>, a2: std::option::Option<std::path::PathBuf>) -> std::option::Option<std::sync::Arc<dyn segue::stores::driver::Driver>> { segue::registry::driver(a0, a1, a2) } }
pin! { use segue::registry::family as _; }
pin! { fn f(a0: &str) -> std::option::Option<segue::registry::StoreFamily> { segue::registry::family(a0) } }
pin! { use segue::registry::is_described as _; }
pin! { fn f(a0: &str) -> bool { segue::registry::is_described(a0) } }
pin! { use segue::registry::nearest_releases as _; }
pin! { fn f(a0: &dyn segue_core::Protocol, a1: &str) -> std::string::String { segue::registry::nearest_releases(a0, a1) } }
pin! { use segue::registry::probe as _; }
pin! { fn f(a0: &segue::config::Config, a1: std::option::Option<std::sync::Arc<dyn segue::stores::driver::Probe>>) -> std::option::Option<std::sync::Arc<dyn segue::stores::driver::Probe>> { segue::registry::probe(a0, a1) } }
pin! { use segue::registry::protocol as _; }
pin! { fn f(a0: &str) -> std::option::Option<std::sync::Arc<dyn segue_core::Protocol>> { segue::registry::protocol(a0) } }
pin! { use segue::registry::protocols as _; }
pin! { fn f() -> std::vec::Vec<std::sync::Arc<dyn segue_core::Protocol>> { segue::registry::protocols() } }
pin! { use segue::registry::unknown_release as _; }
pin! { fn f(a0: &dyn segue_core::Protocol, a1: &segue_core::Release) -> std::option::Option<std::string::String> { segue::registry::unknown_release(a0, a1) } }
pin! { use segue::relay as _; }
pin! { use segue::relay::COUNTS_MAX as _; }
pin! { const _: usize = segue::relay::COUNTS_MAX; }
pin! { use segue::relay::ChangeError as _; }
pin! { fn f(x: &segue::relay::ChangeError) { if let segue::relay::ChangeError::Invalid(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::relay::ChangeError) { if let segue::relay::ChangeError::WouldBreak(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::relay::ChangeError) { match *x { segue::relay::ChangeError::Invalid { .. } => {} segue::relay::ChangeError::WouldBreak { .. } => {} } } }
pin! { fn f(a0: &[segue_core::PeerName]) -> segue::relay::ChangeError { <segue::relay::ChangeError>::breaks_links_of(a0) } }
pin! { fn f(a0: &[segue_core::PeerName]) -> segue::relay::ChangeError { <segue::relay::ChangeError>::refuses_links_of(a0) } }
pin! { fn f(x: segue::relay::ChangeError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::relay::DataLosses as _; }
pin! { fn f(x: &segue::relay::DataLosses) { if let segue::relay::DataLosses { all: a0, rollback_only: a1 } = x { is!(a0, u64); is!(a1, u64); } } }
pin! { fn f(x: segue::relay::DataLosses) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::relay::Glance as _; }
pin! { fn f(x: Is<segue::relay::Glance>) -> Is<segue::relay::ReplicationStatus> { x } }
pin! { use segue::relay::LOSSES_UNLISTED as _; }
pin! { const _: &str = segue::relay::LOSSES_UNLISTED; }
pin! { use segue::relay::LossReport as _; }
pin! { fn f(x: Is<segue::relay::LossReport>) -> Is<segue::losses::LossReport> { x } }
pin! { use segue::relay::Metrics as _; }
pin! { fn f(x: &segue::relay::Metrics) { if let segue::relay::Metrics { links: a0, link_bytes: a1, messages_translated: a2, losses: a3, shadow_messages: a4, shadow_losses: a5, shadow_ends: a6, refusals: a7, limit_hits: a8, limits: a9, limits_used: a10, accept_failures: a11, faults: a12, dial_failures: a13, master_link_moves: a14, held_bytes: a15, offset_shift_bytes: a16, own_offsets: a17, state_failures: a18, translation_changes: a19, translation_spoken: a20, config_reloads: a21, tls_renewals: a22, tls_certificate_expiry: a23, .. } = x { is!(a0, prometheus::IntGaugeVec); is!(a1, prometheus::IntCounterVec); is!(a2, prometheus::IntCounterVec); is!(a3, prometheus::IntCounterVec); is!(a4, prometheus::IntCounterVec); is!(a5, prometheus::IntCounterVec); is!(a6, prometheus::IntCounterVec); is!(a7, prometheus::IntCounterVec); is!(a8, prometheus::IntCounterVec); is!(a9, prometheus::IntGaugeVec); is!(a10, prometheus::IntGaugeVec); is!(a11, prometheus::IntCounterVec); is!(a12, prometheus::IntCounterVec); is!(a13, prometheus::IntCounterVec); is!(a14, prometheus::IntCounterVec); is!(a15, prometheus::IntGauge); is!(a16, prometheus::IntGaugeVec); is!(a17, prometheus::IntGaugeVec); is!(a18, prometheus::IntCounterVec); is!(a19, prometheus::IntCounterVec); is!(a20, prometheus::IntGaugeVec); is!(a21, prometheus::IntCounterVec); is!(a22, prometheus::IntCounterVec); is!(a23, prometheus::IntGaugeVec); } } }
pin! { fn f() -> std::result::Result<segue::relay::Metrics, prometheus::Error> { <segue::relay::Metrics>::new() } }
pin! { fn f<'this>(a0: &'this segue::relay::Metrics) -> std::vec::Vec<std::boxed::Box<dyn prometheus::core::Collector>> { <segue::relay::Metrics>::collectors(a0) } }
pin! { fn f<'a, 'this>(a0: &'this segue::relay::Metrics, a1: impl std::iter::Iterator<Item = &'a str>) { <segue::relay::Metrics>::count_links(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::Metrics) -> std::vec::Vec<prometheus::proto::MetricFamily> { <segue::relay::Metrics>::gather(a0) } }
pin! { fn f(x: segue::relay::Metrics) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone { x } }
pin! { use segue::relay::OTHER as _; }
pin! { const _: &str = segue::relay::OTHER; }
pin! { use segue::relay::Relay as _; }
pin! { fn f(x: &segue::relay::Relay) { if let segue::relay::Relay { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::relay::Relay) -> std::sync::Arc<segue::relay::RelayContext> { <segue::relay::Relay>::shared(a0) } }
pin! { fn f(a0: segue::config::Config, a1: std::sync::Arc<dyn segue_core::Protocol>, a2: std::option::Option<std::sync::Arc<dyn segue::stores::driver::Probe>>, a3: std::sync::Arc<segue::net::Listeners>) -> std::result::Result<segue::relay::Relay, segue::relay::StartError> { <segue::relay::Relay>::bind(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this segue::relay::Relay) -> std::sync::Arc<segue::relay::RelayContext> { <segue::relay::Relay>::context(a0) } }
pin! { async fn f(a0: segue::relay::Relay, a1: tokio_util::sync::CancellationToken) { <segue::relay::Relay>::run(a0, a1).await } }
pin! { fn f(x: segue::relay::Relay) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::relay::RelayContext as _; }
pin! { fn f(x: &segue::relay::RelayContext) { if let segue::relay::RelayContext { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> std::sync::Arc<segue::config::Config> { <segue::relay::RelayContext>::config(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> &'this dyn segue_core::Protocol { <segue::relay::RelayContext>::protocol(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> std::sync::Arc<segue::stores::directory::NodeDirectory> { <segue::relay::RelayContext>::directory(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> bool { <segue::relay::RelayContext>::has_refused_reload(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> segue::relay::ReplicationStatus { <segue::relay::RelayContext>::glance(a0) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: std::option::Option<segue_core::Release>, a2: &str) { <segue::relay::RelayContext>::speak(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: &str) { <segue::relay::RelayContext>::let_go(a0, a1) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: std::option::Option<segue_core::PeerName>) { <segue::relay::RelayContext>::turn(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> std::sync::Arc<segue::stores::directory::NodeDirectory> { <segue::relay::RelayContext>::peers(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::option::Option<segue_core::PeerName>) { <segue::relay::RelayContext>::set_deposed_master(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> segue::api::Status { <segue::relay::RelayContext>::status(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> segue::api::TranslationStatus { <segue::relay::RelayContext>::translation(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> segue::api::LossesStatus { <segue::relay::RelayContext>::losses(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: segue::relay::TapFilter, a2: bool) -> std::result::Result<segue::relay::Tap, std::string::String> { <segue::relay::RelayContext>::tap(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> std::vec::Vec<prometheus::proto::MetricFamily> { <segue::relay::RelayContext>::gather_metrics(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> segue::relay::ReplicationStatus { <segue::relay::RelayContext>::replication_status(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> [u64; 2] { <segue::relay::RelayContext>::carried_and_closed(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::vec::Vec<std::net::SocketAddr>, a2: std::vec::Vec<std::net::IpAddr>) { <segue::relay::RelayContext>::serve_fixed_address(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::vec::Vec<segue_base::net::listening::ClientPort>) -> std::io::Result<()> { <segue::relay::RelayContext>::set_client_ports(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> usize { <segue::relay::RelayContext>::carried_clients(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> bool { <segue::relay::RelayContext>::serves_fixed_address(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::net::IpAddr) -> bool { <segue::relay::RelayContext>::would_divert(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: bool) { <segue::relay::RelayContext>::accept_losses(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> u64 { <segue::relay::RelayContext>::data_losses(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> segue::relay::DataLosses { <segue::relay::RelayContext>::data_totals(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) -> std::vec::Vec<segue_core::PeerName> { <segue::relay::RelayContext>::lacking(a0) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: &str) { <segue::relay::RelayContext>::yield_pin(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: &segue_core::PeerName) -> std::option::Option<segue_core::StreamPosition> { <segue::relay::RelayContext>::position_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: &segue_core::PeerName) -> bool { <segue::relay::RelayContext>::carries_bus_to(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: &segue_core::PeerName) -> std::option::Option<bool> { <segue::relay::RelayContext>::carries(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::time::Duration) -> std::vec::Vec<segue::api::RefusalStatus> { <segue::relay::RelayContext>::refused_peers(a0, a1) } }
pin! { async fn f<'this>(a0: &'this segue::relay::RelayContext) { <segue::relay::RelayContext>::ask_own_release(a0).await } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: &segue_core::Release) -> std::vec::Vec<std::string::String> { <segue::relay::RelayContext>::modules_to_load(a0, a1) } }
pin! { async fn f<'this>(a0: &'this segue::relay::RelayContext, a1: &segue::config::StoreAddress) -> std::io::Result<()> { <segue::relay::RelayContext>::try_dial(a0, a1).await } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: segue::api::TranslationChange) -> std::result::Result<segue::api::TranslationStatus, segue::relay::ChangeError> { <segue::relay::RelayContext>::set_translation(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: segue::api::TranslationChange) -> std::result::Result<segue::api::TranslationStatus, segue::relay::ChangeError> { <segue::relay::RelayContext>::set_translation_by_operator(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: usize) -> std::io::Result<(std::vec::Vec<segue::api::TranslationAuditEntry>, bool)> { <segue::relay::RelayContext>::recorded_translation_changes(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: &segue::api::TranslationChange) -> std::result::Result<(), segue::relay::ChangeError> { <segue::relay::RelayContext>::set_lasting_translation(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: &str) { <segue::relay::RelayContext>::end_translation_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: segue::config::Config) -> std::result::Result<(), segue::relay::ReloadError> { <segue::relay::RelayContext>::reload(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::result::Result<(), std::string::String>) -> std::result::Result<segue::api::ConfigStatus, std::string::String> { <segue::relay::RelayContext>::record_reload(a0, a1) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: std::option::Option<segue_core::Release>, a2: &str) { <segue::relay::RelayContext>::pin_release(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: &str) { <segue::relay::RelayContext>::unpin(a0, a1) } }
pin! { fn f<'this>(a0: &'this std::sync::Arc<segue::relay::RelayContext>, a1: std::option::Option<segue_core::PeerName>) { <segue::relay::RelayContext>::reconnect_replica(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::option::Option<segue_core::PeerName>) { <segue::relay::RelayContext>::set_agreed_master(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) { <segue::relay::RelayContext>::distrust_config(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext, a1: std::boxed::Box<dyn std::ops::Fn() -> std::option::Option<segue_core::Release> + std::marker::Send + std::marker::Sync>) { <segue::relay::RelayContext>::distrust_config_unless(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) { <segue::relay::RelayContext>::keep_clients(a0) } }
pin! { async fn f<'this>(a0: &'this segue::relay::RelayContext) { <segue::relay::RelayContext>::serve_clients(a0).await } }
pin! { async fn f<'this>(a0: &'this segue::relay::RelayContext) { <segue::relay::RelayContext>::responds(a0).await } }
pin! { fn f<'this>(a0: &'this segue::relay::RelayContext) { <segue::relay::RelayContext>::end_links(a0) } }
pin! { fn f(x: segue::relay::RelayContext) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::relay::ReloadError as _; }
pin! { fn f(x: &segue::relay::ReloadError) { if let segue::relay::ReloadError::NeedsRestart(a0) = x { is!(a0, std::vec::Vec<&'static str>); } } }
pin! { fn f(x: &segue::relay::ReloadError) { if let segue::relay::ReloadError::Listen(a0) = x { is!(a0, std::io::Error); } } }
pin! { fn f(x: &segue::relay::ReloadError) { if let segue::relay::ReloadError::Translation(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::relay::ReloadError) { match *x { segue::relay::ReloadError::NeedsRestart { .. } => {} segue::relay::ReloadError::Listen { .. } => {} segue::relay::ReloadError::Translation { .. } => {} } } }
pin! { const fn f(a0: std::vec::Vec<&'static str>) -> segue::relay::ReloadError { <segue::relay::ReloadError>::Fixed(a0) } }
pin! { fn f(x: segue::relay::ReloadError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<std::io::Error> { x } }
pin! { use segue::relay::Replication as _; }
pin! { fn f(x: Is<segue::relay::Replication>) -> Is<segue::relay::ReplicationLink> { x } }
pin! { use segue::relay::ReplicationLink as _; }
pin! { fn f(x: &segue::relay::ReplicationLink) { if let segue::relay::ReplicationLink { replica: a0, master: a1, verdict: a2, snapshot_under_way: a3, unspoken: a4, outdated: a5 } = x { is!(a0, std::option::Option<segue_core::PeerName>); is!(a1, std::option::Option<segue_core::PeerName>); is!(a2, segue_core::Verdict); is!(a3, bool); is!(a4, std::option::Option<segue_core::Release>); is!(a5, bool); } } }
pin! { fn f(x: segue::relay::ReplicationLink) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::relay::ReplicationStatus as _; }
pin! { fn f(x: &segue::relay::ReplicationStatus) { if let segue::relay::ReplicationStatus { release: a0, links: a1, outdated: a2 } = x { is!(a0, std::option::Option<segue_core::Release>); is!(a1, std::vec::Vec<segue::relay::ReplicationLink>); is!(a2, usize); } } }
pin! { fn f(x: segue::relay::ReplicationStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::relay::Shared as _; }
pin! { fn f(x: Is<segue::relay::Shared>) -> Is<segue::relay::RelayContext> { x } }
pin! { use segue::relay::StartError as _; }
pin! { fn f(x: &segue::relay::StartError) { if let segue::relay::StartError::Io(a0) = x { is!(a0, std::io::Error); } } }
pin! { fn f(x: &segue::relay::StartError) { if let segue::relay::StartError::Metrics(a0) = x { is!(a0, prometheus::Error); } } }
pin! { fn f(x: &segue::relay::StartError) { match *x { segue::relay::StartError::Io { .. } => {} segue::relay::StartError::Metrics { .. } => {} } } }
pin! { fn f(x: segue::relay::StartError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<std::io::Error> + std::convert::From<prometheus::Error> { x } }
pin! { use segue::relay::Tap as _; }
pin! { fn f(x: &segue::relay::Tap) { if let segue::relay::Tap { .. } = x { } } }
pin! { fn f<'this>(a0: &'this mut segue::relay::Tap, a1: &mut std::task::Context<'_>) -> std::task::Poll<std::option::Option<segue::api::tap::TapLine>> { <segue::relay::Tap>::poll_next(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::Tap) -> bool { <segue::relay::Tap>::is_over(a0) } }
pin! { fn f(x: segue::relay::Tap) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::relay::TapFilter as _; }
pin! { fn f(x: &segue::relay::TapFilter) { if let segue::relay::TapFilter { link: a0, peer: a1, rule: a2 } = x { is!(a0, std::option::Option<u64>); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::relay::TapFilter) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::relay::WHAT_BYTES_MAX as _; }
pin! { const _: usize = segue::relay::WHAT_BYTES_MAX; }
pin! { use segue::relay::refusal_reasons as _; }
pin! { fn f() -> impl std::iter::Iterator<Item = &'static str> { segue::relay::refusal_reasons() } }
pin! { use segue::relay::stream_state as _; }
pin! { use segue::relay::stream_state::FILES_MAX as _; }
pin! { const _: usize = segue::relay::stream_state::FILES_MAX; }
pin! { use segue::relay::stream_state::FILE_BYTES_MAX as _; }
pin! { const _: u64 = segue::relay::stream_state::FILE_BYTES_MAX; }
pin! { use segue::relay::stream_state::Journal as _; }
pin! { fn f(x: &segue::relay::stream_state::Journal) { if let segue::relay::stream_state::Journal { .. } = x { } } }
pin! { fn f<'this>(a0: &'this mut segue::relay::stream_state::Journal, a1: &[u8]) -> std::io::Result<()> { <segue::relay::stream_state::Journal>::append(a0, a1) } }
pin! { fn f(x: segue::relay::stream_state::Journal) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue::relay::stream_state::StreamStates as _; }
pin! { fn f(x: &segue::relay::stream_state::StreamStates) { if let segue::relay::stream_state::StreamStates { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::relay::stream_state::StreamStates, a1: &segue_core::StreamKey) -> std::option::Option<bytes::Bytes> { <segue::relay::stream_state::StreamStates>::recall(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::stream_state::StreamStates, a1: &segue_core::StreamKey) -> std::io::Result<()> { <segue::relay::stream_state::StreamStates>::forget(a0, a1) } }
pin! { fn f(a0: &std::path::Path) -> std::io::Result<segue::relay::stream_state::StreamStates> { <segue::relay::stream_state::StreamStates>::open(a0) } }
pin! { fn f<'this>(a0: &'this segue::relay::stream_state::StreamStates, a1: &segue_core::StreamKey, a2: &[u8]) -> std::io::Result<segue::relay::stream_state::Journal> { <segue::relay::stream_state::StreamStates>::save(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::relay::stream_state::StreamStates, a1: &segue_core::StreamKey) -> std::option::Option<bytes::Bytes> { <segue::relay::stream_state::StreamStates>::load(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::relay::stream_state::StreamStates, a1: &segue_core::StreamKey) -> std::io::Result<()> { <segue::relay::stream_state::StreamStates>::delete(a0, a1) } }
pin! { fn f(x: segue::relay::stream_state::StreamStates) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue::relay::stream_state::UNWRITTEN_BYTES_MAX as _; }
pin! { const _: usize = segue::relay::stream_state::UNWRITTEN_BYTES_MAX; }
pin! { use segue::relay::stream_state::fuzz_file as _; }
pin! { fn f(a0: &[u8]) { segue::relay::stream_state::fuzz_file(a0) } }
pin! { use segue::seldom as _; }
pin! { use segue::seldom::LogThrottle as _; }
pin! { fn f(x: Is<segue::seldom::LogThrottle>) -> Is<segue::log_throttle::LogThrottle> { x } }
pin! { use segue::seldom::PERIOD as _; }
pin! { const _: std::time::Duration = segue::seldom::PERIOD; }
pin! { use segue::seldom::Seldom as _; }
pin! { fn f(x: Is<segue::seldom::Seldom>) -> Is<segue::log_throttle::LogThrottle> { x } }
pin! { use segue::sidecar as _; }
pin! { use segue::sidecar::Notifier as _; }
pin! { fn f(x: &segue::sidecar::Notifier) { if let segue::sidecar::Notifier { .. } = x { } } }
pin! { fn f(a0: std::option::Option<std::ffi::OsString>) -> segue::sidecar::Notifier { <segue::sidecar::Notifier>::new(a0) } }
pin! { fn f<'this>(a0: &'this segue::sidecar::Notifier) { <segue::sidecar::Notifier>::ready(a0) } }
pin! { fn f<'this>(a0: &'this segue::sidecar::Notifier) { <segue::sidecar::Notifier>::alive(a0) } }
pin! { fn f<'this>(a0: &'this segue::sidecar::Notifier) { <segue::sidecar::Notifier>::stopping(a0) } }
pin! { fn f<'this>(a0: &'this segue::sidecar::Notifier, a1: i32) { <segue::sidecar::Notifier>::main_process(a0, a1) } }
pin! { fn f(x: segue::sidecar::Notifier) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::sidecar::Program as _; }
pin! { fn f(x: &segue::sidecar::Program) { if let segue::sidecar::Program { path: a0, arguments: a1 } = x { is!(a0, std::path::PathBuf); is!(a1, std::vec::Vec<std::ffi::OsString>); } } }
pin! { fn f(x: segue::sidecar::Program) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue::sidecar::SetLogLevel as _; }
pin! { fn f(x: Is<segue::sidecar::SetLogLevel>) -> Is<std::boxed::Box<dyn std::ops::Fn(tracing::Level) + std::marker::Send + std::marker::Sync>> { x } }
pin! { use segue::sidecar::SidecarOptions as _; }
pin! { fn f(x: &segue::sidecar::SidecarOptions) { if let segue::sidecar::SidecarOptions { config: a0, config_file: a1, family: a2, takeover: a3, passed: a4, notifier: a5, program: a6, search_path: a7, set_log_level: a8 } = x { is!(a0, segue::config::Config); is!(a1, std::path::PathBuf); is!(a2, segue::registry::StoreFamily); is!(a3, bool); is!(a4, std::vec::Vec<std::net::TcpListener>); is!(a5, segue::sidecar::Notifier); is!(a6, segue::sidecar::Program); is!(a7, std::option::Option<std::ffi::OsString>); is!(a8, segue::sidecar::SetLogLevel); } } }
pin! { fn f(x: segue::sidecar::SidecarOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::convert::From<segue::sidecar::Start> { x } }
pin! { use segue::sidecar::Start as _; }
pin! { fn f(x: &segue::sidecar::Start) { if let segue::sidecar::Start { config: a0, config_file: a1, protocol: a2, takeover: a3, passed: a4, notifier: a5, program: a6, search_path: a7, set_log_level: a8 } = x { is!(a0, segue::config::Config); is!(a1, std::path::PathBuf); is!(a2, std::sync::Arc<dyn segue_core::Protocol>); is!(a3, bool); is!(a4, std::vec::Vec<std::net::TcpListener>); is!(a5, segue::sidecar::Notifier); is!(a6, segue::sidecar::Program); is!(a7, std::option::Option<std::ffi::OsString>); is!(a8, segue::sidecar::SetLogLevel); } } }
pin! { fn f(x: segue::sidecar::SidecarOptions) -> impl std::convert::From<segue::sidecar::Start> { x } }
pin! { fn f(x: segue::sidecar::Start) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::sidecar::run as _; }
pin! { fn f(a0: impl std::convert::Into<segue::sidecar::SidecarOptions>) -> std::result::Result<(), segue::cli::Failure> { segue::sidecar::run(a0) } }
pin! { use segue::status as _; }
pin! { use segue::status::AUDIT_SHOWN_MAX as _; }
pin! { const _: usize = segue::status::AUDIT_SHOWN_MAX; }
pin! { use segue::status::AuditEntry as _; }
pin! { fn f(x: Is<segue::status::AuditEntry>) -> Is<segue::api::AuditEntry> { x } }
pin! { use segue::status::AuditStatus as _; }
pin! { fn f(x: Is<segue::status::AuditStatus>) -> Is<segue::api::AuditStatus> { x } }
pin! { use segue::status::CHANGES_KEPT_MAX as _; }
pin! { const _: usize = segue::status::CHANGES_KEPT_MAX; }
pin! { use segue::status::CertificateStatus as _; }
pin! { fn f(x: Is<segue::status::CertificateStatus>) -> Is<segue::api::CertificateStatus> { x } }
pin! { use segue::status::ConfigStatus as _; }
pin! { fn f(x: Is<segue::status::ConfigStatus>) -> Is<segue::api::ConfigStatus> { x } }
pin! { use segue::status::EndStatus as _; }
pin! { fn f(x: Is<segue::status::EndStatus>) -> Is<segue::api::EndStatus> { x } }
pin! { use segue::status::INHERIT as _; }
pin! { const _: &str = segue::status::INHERIT; }
pin! { use segue::status::KnownRelease as _; }
pin! { fn f(x: Is<segue::status::KnownRelease>) -> Is<segue::api::KnownRelease> { x } }
pin! { use segue::status::LOSSES_KEPT_MAX as _; }
pin! { const _: usize = segue::status::LOSSES_KEPT_MAX; }
pin! { use segue::status::Learned as _; }
pin! { fn f(x: Is<segue::status::Learned>) -> Is<segue::api::ReleaseSource> { x } }
pin! { use segue::status::LimitStatus as _; }
pin! { fn f(x: Is<segue::status::LimitStatus>) -> Is<segue::api::LimitStatus> { x } }
pin! { use segue::status::LinkStatus as _; }
pin! { fn f(x: Is<segue::status::LinkStatus>) -> Is<segue::api::LinkStatus> { x } }
pin! { use segue::status::LossCount as _; }
pin! { fn f(x: Is<segue::status::LossCount>) -> Is<segue::api::LossCount> { x } }
pin! { use segue::status::LossStatus as _; }
pin! { fn f(x: Is<segue::status::LossStatus>) -> Is<segue::api::LossStatus> { x } }
pin! { use segue::status::LossesStatus as _; }
pin! { fn f(x: Is<segue::status::LossesStatus>) -> Is<segue::api::LossesStatus> { x } }
pin! { use segue::status::NodeStatus as _; }
pin! { fn f(x: Is<segue::status::NodeStatus>) -> Is<segue::api::NodeStatus> { x } }
pin! { use segue::status::PeerTranslation as _; }
pin! { fn f(x: Is<segue::status::PeerTranslation>) -> Is<segue::api::PeerTranslation> { x } }
pin! { use segue::status::PinStatus as _; }
pin! { fn f(x: Is<segue::status::PinStatus>) -> Is<segue::api::PinStatus> { x } }
pin! { use segue::status::REFUSALS_KEPT_MAX as _; }
pin! { const _: usize = segue::status::REFUSALS_KEPT_MAX; }
pin! { use segue::status::RefusalStatus as _; }
pin! { fn f(x: Is<segue::status::RefusalStatus>) -> Is<segue::api::RefusalStatus> { x } }
pin! { use segue::status::ReleaseSource as _; }
pin! { fn f(x: Is<segue::status::ReleaseSource>) -> Is<segue::api::ReleaseSource> { x } }
pin! { use segue::status::SettingEnd as _; }
pin! { fn f(x: Is<segue::status::SettingEnd>) -> Is<segue::api::SettingEnd> { x } }
pin! { use segue::status::SpokenStatus as _; }
pin! { fn f(x: Is<segue::status::SpokenStatus>) -> Is<segue::api::PinStatus> { x } }
pin! { use segue::status::Status as _; }
pin! { fn f(x: Is<segue::status::Status>) -> Is<segue::api::Status> { x } }
pin! { use segue::status::TranslationAuditEntry as _; }
pin! { fn f(x: Is<segue::status::TranslationAuditEntry>) -> Is<segue::api::TranslationAuditEntry> { x } }
pin! { use segue::status::TranslationChange as _; }
pin! { fn f(x: Is<segue::status::TranslationChange>) -> Is<segue::api::TranslationChange> { x } }
pin! { use segue::status::TranslationChanged as _; }
pin! { fn f(x: Is<segue::status::TranslationChanged>) -> Is<segue::api::TranslationAuditEntry> { x } }
pin! { use segue::status::TranslationStatus as _; }
pin! { fn f(x: Is<segue::status::TranslationStatus>) -> Is<segue::api::TranslationStatus> { x } }
pin! { use segue::status::agreement as _; }
pin! { use segue::status::agreement::ConsensusStatus as _; }
pin! { fn f(x: Is<segue::status::agreement::ConsensusStatus>) -> Is<segue::consensus::ConsensusStatus> { x } }
pin! { use segue::status::agreement::MemberStatus as _; }
pin! { fn f(x: Is<segue::status::agreement::MemberStatus>) -> Is<segue::consensus::MemberStatus> { x } }
pin! { use segue::status::agreement::StateMachine as _; }
pin! { use segue::status::code as _; }
pin! { use segue::status::code::Code as _; }
pin! { fn f(x: Is<segue::status::code::Code>) -> Is<segue::api::code::Code> { x } }
pin! { use segue::status::code::Codes as _; }
pin! { fn f(x: Is<segue::status::code::Codes>) -> Is<segue::api::code::Codes> { x } }
pin! { use segue::status::report as _; }
pin! { use segue::status::report::Event as _; }
pin! { fn f(x: Is<segue::status::report::Event>) -> Is<segue::api::report::Event> { x } }
pin! { use segue::status::report::EventKind as _; }
pin! { fn f(x: Is<segue::status::report::EventKind>) -> Is<segue::api::report::EventKind> { x } }
pin! { use segue::status::report::NodeRecord as _; }
pin! { fn f(x: Is<segue::status::report::NodeRecord>) -> Is<segue::api::report::NodeRecord> { x } }
pin! { use segue::status::report::OperatorCommand as _; }
pin! { fn f(x: Is<segue::status::report::OperatorCommand>) -> Is<segue::api::report::OperatorCommand> { x } }
pin! { use segue::status::report::Report as _; }
pin! { fn f(x: Is<segue::status::report::Report>) -> Is<segue::api::report::Report> { x } }
pin! { use segue::status::report::StepRecord as _; }
pin! { fn f(x: Is<segue::status::report::StepRecord>) -> Is<segue::api::report::StepRecord> { x } }
pin! { use segue::status::report::Tally as _; }
pin! { fn f(x: Is<segue::status::report::Tally>) -> Is<segue::api::report::Tally> { x } }
pin! { use segue::status::strategy as _; }
pin! { use segue::status::strategy::ATTEMPTS_MAX as _; }
pin! { const _: u32 = segue::status::strategy::ATTEMPTS_MAX; }
pin! { use segue::status::strategy::BATCH_MAX as _; }
pin! { const _: usize = segue::status::strategy::BATCH_MAX; }
pin! { use segue::status::strategy::Finalize as _; }
pin! { fn f(x: Is<segue::status::strategy::Finalize>) -> Is<segue::api::strategy::Finalize> { x } }
pin! { use segue::status::strategy::MasterRestart as _; }
pin! { fn f(x: Is<segue::status::strategy::MasterRestart>) -> Is<segue::api::strategy::MasterRestart> { x } }
pin! { use segue::status::strategy::OnFailure as _; }
pin! { fn f(x: Is<segue::status::strategy::OnFailure>) -> Is<segue::api::strategy::OnFailure> { x } }
pin! { use segue::status::strategy::Order as _; }
pin! { fn f(x: Is<segue::status::strategy::Order>) -> Is<segue::api::strategy::Order> { x } }
pin! { use segue::status::strategy::UpgradeStrategy as _; }
pin! { fn f(x: Is<segue::status::strategy::UpgradeStrategy>) -> Is<segue::api::strategy::UpgradeStrategy> { x } }
pin! { use segue::status::tap as _; }
pin! { use segue::status::tap::TapLine as _; }
pin! { fn f(x: Is<segue::status::tap::TapLine>) -> Is<segue::api::tap::TapLine> { x } }
pin! { use segue::status::tap::TappedLoss as _; }
pin! { fn f(x: Is<segue::status::tap::TappedLoss>) -> Is<segue::api::tap::TappedLoss> { x } }
pin! { use segue::status::tap::TappedMessage as _; }
pin! { fn f(x: Is<segue::status::tap::TappedMessage>) -> Is<segue::api::tap::TappedMessage> { x } }
pin! { use segue::status::upgrade as _; }
pin! { use segue::status::upgrade::JOURNAL_SHOWN_MAX as _; }
pin! { const _: usize = segue::status::upgrade::JOURNAL_SHOWN_MAX; }
pin! { use segue::status::upgrade::JournalLine as _; }
pin! { fn f(x: Is<segue::status::upgrade::JournalLine>) -> Is<segue::api::upgrade::JournalLine> { x } }
pin! { use segue::status::upgrade::LinkState as _; }
pin! { fn f(x: Is<segue::status::upgrade::LinkState>) -> Is<segue::api::upgrade::LinkState> { x } }
pin! { use segue::status::upgrade::MeshMember as _; }
pin! { fn f(x: Is<segue::status::upgrade::MeshMember>) -> Is<segue::api::upgrade::MeshMemberStatus> { x } }
pin! { use segue::status::upgrade::MeshMemberStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::MeshMemberStatus>) -> Is<segue::api::upgrade::MeshMemberStatus> { x } }
pin! { use segue::status::upgrade::MeshStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::MeshStatus>) -> Is<segue::api::upgrade::MeshStatus> { x } }
pin! { use segue::status::upgrade::NodePart as _; }
pin! { fn f(x: Is<segue::status::upgrade::NodePart>) -> Is<segue::api::upgrade::NodeProgressStatus> { x } }
pin! { use segue::status::upgrade::NodeProblem as _; }
pin! { fn f(x: Is<segue::status::upgrade::NodeProblem>) -> Is<segue::api::upgrade::NodeProblem> { x } }
pin! { use segue::status::upgrade::NodeProgressStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::NodeProgressStatus>) -> Is<segue::api::upgrade::NodeProgressStatus> { x } }
pin! { use segue::status::upgrade::NodeRole as _; }
pin! { fn f(x: Is<segue::status::upgrade::NodeRole>) -> Is<segue::api::upgrade::NodeRole> { x } }
pin! { use segue::status::upgrade::PROBLEMS_MAX as _; }
pin! { const _: usize = segue::status::upgrade::PROBLEMS_MAX; }
pin! { use segue::status::upgrade::PastTransactionStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::PastTransactionStatus>) -> Is<segue::api::upgrade::PastTransactionStatus> { x } }
pin! { use segue::status::upgrade::PauseStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::PauseStatus>) -> Is<segue::api::upgrade::PauseStatus> { x } }
pin! { use segue::status::upgrade::PendingStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::PendingStatus>) -> Is<segue::api::upgrade::PendingStatus> { x } }
pin! { use segue::status::upgrade::PlanStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::PlanStatus>) -> Is<segue::api::upgrade::PlanStatus> { x } }
pin! { use segue::status::upgrade::PlannedShard as _; }
pin! { fn f(x: Is<segue::status::upgrade::PlannedShard>) -> Is<segue::api::upgrade::PlannedShard> { x } }
pin! { use segue::status::upgrade::PlannedStep as _; }
pin! { fn f(x: Is<segue::status::upgrade::PlannedStep>) -> Is<segue::api::upgrade::PlannedStep> { x } }
pin! { use segue::status::upgrade::RehearsalStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::RehearsalStatus>) -> Is<segue::api::upgrade::RehearsalStatus> { x } }
pin! { use segue::status::upgrade::Replication as _; }
pin! { fn f(x: Is<segue::status::upgrade::Replication>) -> Is<segue::api::upgrade::Replication> { x } }
pin! { use segue::status::upgrade::StepState as _; }
pin! { fn f(x: Is<segue::status::upgrade::StepState>) -> Is<segue::api::upgrade::StepState> { x } }
pin! { use segue::status::upgrade::StepStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::StepStatus>) -> Is<segue::api::upgrade::StepStatus> { x } }
pin! { use segue::status::upgrade::TransactionEnded as _; }
pin! { fn f(x: Is<segue::status::upgrade::TransactionEnded>) -> Is<segue::api::upgrade::PastTransactionStatus> { x } }
pin! { use segue::status::upgrade::TransactionStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::TransactionStatus>) -> Is<segue::api::upgrade::TransactionStatus> { x } }
pin! { use segue::status::upgrade::UpgradeNode as _; }
pin! { fn f(x: Is<segue::status::upgrade::UpgradeNode>) -> Is<segue::api::upgrade::UpgradeNode> { x } }
pin! { use segue::status::upgrade::UpgradeStatus as _; }
pin! { fn f(x: Is<segue::status::upgrade::UpgradeStatus>) -> Is<segue::api::upgrade::UpgradeStatus> { x } }
pin! { use segue::stores as _; }
pin! { use segue::stores::config_file as _; }
pin! { use segue::stores::config_file::read as _; }
pin! { fn f(a0: &std::path::Path) -> std::io::Result<std::vec::Vec<u8>> { segue::stores::config_file::read(a0) } }
pin! { use segue::stores::directory as _; }
pin! { use segue::stores::directory::DriverOptions as _; }
pin! { fn f(x: &segue::stores::directory::DriverOptions) { if let segue::stores::directory::DriverOptions { directory: a0, state_dir: a1, program: a2 } = x { is!(a0, std::sync::Arc<segue::stores::directory::NodeDirectory>); is!(a1, std::path::PathBuf); is!(a2, std::option::Option<std::path::PathBuf>); } } }
pin! { fn f(x: segue::stores::directory::DriverOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::stores::directory::NodeDirectory as _; }
pin! { fn f(x: &segue::stores::directory::NodeDirectory) { if let segue::stores::directory::NodeDirectory { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> bool { <segue::stores::directory::NodeDirectory>::rejects_login(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> std::option::Option<std::string::String> { <segue::stores::directory::NodeDirectory>::login_problem(a0) } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: std::option::Option<&segue::config::Credentials>) -> std::option::Option<segue::stores::directory::ResolvedRelease> { <segue::stores::directory::NodeDirectory>::release_by_substitute(a0, a1, a2).await } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: std::collections::HashMap<segue_core::PeerName, segue_core::Release>) { <segue::stores::directory::NodeDirectory>::set_reported_releases(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> std::option::Option<segue::stores::directory::ResolvedRelease> { <segue::stores::directory::NodeDirectory>::remembered_release(a0, a1) } }
pin! { fn f(a0: &segue::config::Config, a1: std::sync::Arc<dyn segue_core::Protocol>, a2: std::option::Option<std::sync::Arc<dyn segue::stores::driver::Probe>>, a3: std::sync::Arc<segue::tls::ReloadingKeys>) -> segue::stores::directory::NodeDirectory { <segue::stores::directory::NodeDirectory>::new(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue::config::Config) { <segue::stores::directory::NodeDirectory>::replace(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> &'this segue_core::PeerName { <segue::stores::directory::NodeDirectory>::own_name(a0) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> std::option::Option<segue::config::StoreAddress> { <segue::stores::directory::NodeDirectory>::own_store(a0) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> std::option::Option<segue::config::StoreAddress> { <segue::stores::directory::NodeDirectory>::own_bus(a0) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> std::option::Option<segue::config::StoreAddress> { <segue::stores::directory::NodeDirectory>::store_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> std::option::Option<segue::config::StoreAddress> { <segue::stores::directory::NodeDirectory>::bus_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: u16) -> bool { <segue::stores::directory::NodeDirectory>::uses_tls(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: std::net::IpAddr, a2: std::option::Option<u16>) -> std::option::Option<segue_core::PeerName> { <segue::stores::directory::NodeDirectory>::by_address(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: std::net::IpAddr) -> bool { <segue::stores::directory::NodeDirectory>::any_at(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: std::net::IpAddr) -> std::vec::Vec<segue_core::PeerName> { <segue::stores::directory::NodeDirectory>::peers_at(a0, a1) } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) { <segue::stores::directory::NodeDirectory>::resolve_names(a0).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: segue::config::StoreAddress) -> segue::config::StoreAddress { <segue::stores::directory::NodeDirectory>::as_configured(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &str, a2: u16) -> std::option::Option<segue_core::PeerName> { <segue::stores::directory::NodeDirectory>::by_name(a0, a1, a2).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: std::net::SocketAddr) -> std::option::Option<segue::stores::directory::ResolvedRelease> { <segue::stores::directory::NodeDirectory>::release_of_peer(a0, a1).await } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue::config::StoreAddress) { <segue::stores::directory::NodeDirectory>::share_login(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) { <segue::stores::directory::NodeDirectory>::expect_own_start(a0) } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> std::option::Option<segue::stores::directory::ResolvedRelease> { <segue::stores::directory::NodeDirectory>::own_release(a0).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) { <segue::stores::directory::NodeDirectory>::watch_own_release(a0).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> std::option::Option<segue::stores::directory::ResolvedRelease> { <segue::stores::directory::NodeDirectory>::release(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: std::net::SocketAddr) -> std::option::Option<segue::stores::directory::ResolvedRelease> { <segue::stores::directory::NodeDirectory>::release_at(a0, a1).await } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: segue::stores::directory::ResolvedRelease) { <segue::stores::directory::NodeDirectory>::record_release(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> std::option::Option<segue::stores::directory::ResolvedRelease> { <segue::stores::directory::NodeDirectory>::last_known(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> std::vec::Vec<segue_core::PeerName> { <segue::stores::directory::NodeDirectory>::names(a0) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> std::vec::Vec<segue_core::PeerName> { <segue::stores::directory::NodeDirectory>::all_names(a0) } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> bool { <segue::stores::directory::NodeDirectory>::is_master(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: &dyn segue_store::carried::CarriedClients) -> std::result::Result<(), segue::stores::driver::DriverError> { <segue::stores::directory::NodeDirectory>::follow_switchover(a0, a1, a2).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: &segue_core::PeerName) -> bool { <segue::stores::directory::NodeDirectory>::share_offsets(a0, a1, a2).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> std::option::Option<segue_store::dataset::Dataset> { <segue::stores::directory::NodeDirectory>::dataset(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> segue_store::origin::Origin { <segue::stores::directory::NodeDirectory>::origin(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: &segue_core::Content) -> segue_core::Held { <segue::stores::directory::NodeDirectory>::content(a0, a1, a2).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: &[bytes::Bytes]) -> segue_core::effect::CommandNames { <segue::stores::directory::NodeDirectory>::command_names(a0, a1, a2).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName) -> std::option::Option<std::string::String> { <segue::stores::directory::NodeDirectory>::script_refusal(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: std::net::IpAddr) -> std::result::Result<bool, std::string::String> { <segue::stores::directory::NodeDirectory>::keeps_strangers_out(a0, a1, a2).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory) -> std::result::Result<segue::stores::driver::ConnectOptions, segue::stores::driver::DriverError> { <segue::stores::directory::NodeDirectory>::own_options(a0).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue::config::StoreAddress) -> segue::stores::driver::ConnectOptions { <segue::stores::directory::NodeDirectory>::connect_options(a0, a1).await } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: u16) -> bool { <segue::stores::directory::NodeDirectory>::speaks_tls(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue_core::PeerName, a2: segue::stores::directory::ResolvedRelease) { <segue::stores::directory::NodeDirectory>::learned(a0, a1, a2) } }
pin! { async fn f<'this>(a0: &'this segue::stores::directory::NodeDirectory, a1: &segue::config::StoreAddress) -> segue::stores::driver::ConnectOptions { <segue::stores::directory::NodeDirectory>::way_to(a0, a1).await } }
pin! { fn f(x: segue::stores::directory::NodeDirectory) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::stores::directory::ResolvedRelease as _; }
pin! { fn f(x: &segue::stores::directory::ResolvedRelease) { if let segue::stores::directory::ResolvedRelease { release: a0, source: a1, capabilities: a2, taken_for: a3, reported: a4 } = x { is!(a0, segue_core::Release); is!(a1, segue::api::ReleaseSource); is!(a2, segue_core::Capabilities); is!(a3, std::option::Option<segue_core::Release>); is!(a4, std::option::Option<segue_core::Release>); } } }
pin! { fn f(a0: &dyn segue_core::Protocol, a1: segue_core::Release, a2: segue::api::ReleaseSource, a3: segue_core::Capabilities) -> segue::stores::directory::ResolvedRelease { <segue::stores::directory::ResolvedRelease>::new(a0, a1, a2, a3) } }
pin! { const fn f<'this>(a0: &'this segue::stores::directory::ResolvedRelease) -> bool { <segue::stores::directory::ResolvedRelease>::is_fixed(a0) } }
pin! { fn f(x: segue::api::KnownRelease) -> impl std::convert::From<&'static segue::stores::directory::ResolvedRelease> { x } }
pin! { fn f(x: segue::stores::directory::ResolvedRelease) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver as _; }
pin! { use segue::stores::driver::ClusterDriver as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync where Other: segue::stores::driver::ClusterDriver { x } }
pin! { fn f(x: &dyn segue::stores::driver::ClusterDriver) {  } }
pin! { struct Own<T>(T); impl<Other> segue::stores::driver::ClusterDriver for Own<Other> where Other: segue::stores::driver::ClusterDriver, Self: std::marker::Send + std::marker::Sync { fn shards<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 [segue::stores::driver::ClusterNode]) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<std::vec::Vec<segue::stores::driver::Shard>, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn check<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 [segue::stores::driver::ClusterNode], _: segue::stores::driver::ClusterLimits) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn replicate<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::config::StoreAddress) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn fail_over<'life0, 'life1, 'life2, 'async_trait>(self: &'life0 Self, _: &'life1 segue::config::StoreAddress, _: &'life2 (dyn segue::stores::driver::SwitchoverControl + '_)) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue::stores::driver::ClusterDriver for Own<Other> where Other: segue::stores::driver::ClusterDriver, Self: std::marker::Send + std::marker::Sync { fn shards<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 [segue::stores::driver::ClusterNode]) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<std::vec::Vec<segue::stores::driver::Shard>, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn check<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 [segue::stores::driver::ClusterNode], _: segue::stores::driver::ClusterLimits) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn replicate<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::config::StoreAddress) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn fail_over<'life0, 'life1, 'life2, 'async_trait>(self: &'life0 Self, _: &'life1 segue::config::StoreAddress, _: &'life2 (dyn segue::stores::driver::SwitchoverControl + '_)) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait { loop {} } fn check_health<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 [segue::stores::driver::ClusterNode], _: segue::stores::driver::ClusterLimits) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue_store::cause::StepError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn empty_masters(self: &Self) -> std::vec::Vec<segue_core::PeerName> { loop {} } fn join_remedy(self: &Self) -> &'static str { loop {} } } }
pin! { use segue::stores::driver::ClusterLimits as _; }
pin! { fn f(x: &segue::stores::driver::ClusterLimits) { if let segue::stores::driver::ClusterLimits { nodes: a0, away: a1, lag_bytes_max: a2 } = x { is!(a0, usize); is!(a1, usize); is!(a2, u64); } } }
pin! { fn f(x: segue::stores::driver::ClusterLimits) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug { x } }
pin! { use segue::stores::driver::ClusterNode as _; }
pin! { fn f(x: Is<segue::stores::driver::ClusterNode>) -> Is<(segue_core::PeerName, segue::config::StoreAddress)> { x } }
pin! { use segue::stores::driver::ConnectOptions as _; }
pin! { fn f(x: &segue::stores::driver::ConnectOptions) { if let segue::stores::driver::ConnectOptions { address: a0, credentials: a1, keys: a2, mark: a3, limit: a4, bytes_max: a5 } = x { is!(a0, segue::config::StoreAddress); is!(a1, std::option::Option<segue::config::Credentials>); is!(a2, std::option::Option<std::sync::Arc<segue::tls::Keys>>); is!(a3, std::option::Option<u32>); is!(a4, std::time::Duration); is!(a5, std::option::Option<u64>); } } }
pin! { fn f(x: segue::stores::driver::ConnectOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone { x } }
pin! { use segue::stores::driver::Demoted as _; }
pin! { fn f(x: &segue::stores::driver::Demoted) { if let segue::stores::driver::Demoted { writes: a0 } = x { is!(a0, std::option::Option<u64>); } } }
pin! { fn f(x: segue::stores::driver::Demoted) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver::Driver as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync + 'static where Other: segue::stores::driver::Driver { x } }
pin! { fn f(x: &dyn segue::stores::driver::Driver) {  } }
pin! { use segue::stores::driver::DriverError as _; }
pin! { fn f(x: &segue::stores::driver::DriverError) { if let segue::stores::driver::DriverError::NotYet(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::stores::driver::DriverError) { if let segue::stores::driver::DriverError::Failed(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::stores::driver::DriverError) { if let segue::stores::driver::DriverError::NoLogin(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::stores::driver::DriverError) { match *x { segue::stores::driver::DriverError::NotYet { .. } => {} segue::stores::driver::DriverError::Failed { .. } => {} segue::stores::driver::DriverError::NoLogin { .. } => {} } } }
pin! { fn f(x: segue::stores::driver::DriverError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::convert::From<segue_store::cause::StepError> + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { fn f(x: segue_store::cause::StepError) -> impl std::convert::From<segue::stores::driver::DriverError> { x } }
pin! { use segue::stores::driver::JOIN_REMEDY as _; }
pin! { const _: &str = segue::stores::driver::JOIN_REMEDY; }
pin! { use segue::stores::driver::Manager as _; }
pin! { fn f(x: &segue::stores::driver::Manager) { if let segue::stores::driver::Manager { group: a0, description: a1, master: a2, epoch: a3, names_own_store: a4 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, segue::config::StoreAddress); is!(a3, u64); is!(a4, bool); } } }
pin! { fn f(x: segue::stores::driver::Manager) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver::Moved as _; }
pin! { fn f(x: &segue::stores::driver::Moved) { if let segue::stores::driver::Moved { notes: a0, had_moved: a1 } = x { is!(a0, std::vec::Vec<std::string::String>); is!(a1, bool); } } }
pin! { fn f(x: segue::stores::driver::Moved) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver::PROMOTED_TIME_MAX as _; }
pin! { const _: std::time::Duration = segue::stores::driver::PROMOTED_TIME_MAX; }
pin! { use segue::stores::driver::Probe as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync + 'static where Other: segue::stores::driver::Probe { x } }
pin! { fn f(x: &dyn segue::stores::driver::Probe) {  } }
pin! { struct Own<T>(T); impl<Other> segue::stores::driver::Probe for Own<Other> where Other: segue::stores::driver::Probe, Self: std::marker::Send + std::marker::Sync + 'static { fn identify<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(segue::stores::driver::ServerVersion, segue_core::Capabilities), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue::stores::driver::Probe for Own<Other> where Other: segue::stores::driver::Probe, Self: std::marker::Send + std::marker::Sync + 'static { fn identify<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(segue::stores::driver::ServerVersion, segue_core::Capabilities), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn command_names<'life0, 'life1, 'life2, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions, _: &'life2 [bytes::Bytes]) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<std::vec::Vec<std::option::Option<std::string::String>>, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait { loop {} } fn script_refusal<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<std::option::Option<std::string::String>, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn trusts_its_host<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<bool, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn accepts_other_hosts<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions, _: std::net::IpAddr, _: bool) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<bool, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn describe<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<segue::stores::driver::StoreDescription, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn monitored<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::vec::Vec<segue::config::StoreAddress>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn auth_clients<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = segue::tls::AuthClients> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn is_master<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<bool, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn role<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = segue_store::master_choice::Role> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn watch_managers<'life0, 'life1, 'life2, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::directory::NodeDirectory, _: &'life2 (dyn std::ops::Fn(std::option::Option<segue_store::master_choice::Ruling>) + std::marker::Sync)) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait { loop {} } fn origin<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = segue_store::origin::Origin> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn switchover_notices(self: &Self) -> std::option::Option<&dyn segue_store::carried::SwitchoverNotices> { loop {} } fn follow_switchover<'life0, 'life1, 'life2, 'life3, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::directory::NodeDirectory, _: &'life2 segue_core::PeerName, _: &'life3 dyn segue_store::carried::CarriedClients) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait, 'life3: 'async_trait { loop {} } fn run_id<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::option::Option<std::string::String>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn replication_id<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<std::string::String, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn dataset<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::option::Option<segue_store::dataset::Dataset>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn is_in_use<'life0, 'life1, 'async_trait>(self: &'life0 Self, _: &'life1 segue::config::StoreAddress) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = bool> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait { loop {} } fn content<'life0, 'life1, 'life2, 'async_trait>(self: &'life0 Self, _: &'life1 segue::stores::driver::ConnectOptions, _: &'life2 segue_core::Content) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<segue_core::Held, segue::stores::driver::DriverError>> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait, 'life1: 'async_trait, 'life2: 'async_trait { loop {} } } }
pin! { use segue::stores::driver::RoleListener as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync where Other: segue::stores::driver::RoleListener { x } }
pin! { fn f(x: &dyn segue::stores::driver::RoleListener) {  } }
pin! { struct Own<T>(T); impl<Other> segue::stores::driver::RoleListener for Own<Other> where Other: segue::stores::driver::RoleListener, Self: std::marker::Send + std::marker::Sync { fn is_interested(self: &Self) -> bool { loop {} } fn promoted<'life0, 'async_trait>(self: &'life0 Self, _: std::option::Option<segue::config::StoreAddress>) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } } }
pin! { use segue::stores::driver::Seen as _; }
pin! { fn f(x: Is<segue::stores::driver::Seen>) -> Is<segue::stores::driver::StoreStatus> { x } }
pin! { use segue::stores::driver::ServerVersion as _; }
pin! { fn f(x: &segue::stores::driver::ServerVersion) { if let segue::stores::driver::ServerVersion { store: a0, version: a1, is_borrowed: a2 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, bool); } } }
pin! { fn f(x: segue::stores::driver::ServerVersion) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::stores::driver::ServerVersion) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::stores::driver::Shard as _; }
pin! { fn f(x: &segue::stores::driver::Shard) { if let segue::stores::driver::Shard { master: a0, replicas: a1 } = x { is!(a0, segue_core::PeerName); is!(a1, std::vec::Vec<segue_core::PeerName>); } } }
pin! { fn f(x: segue::stores::driver::Shard) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver::StillWanted as _; }
pin! { use segue::stores::driver::StoreDescription as _; }
pin! { fn f(x: &segue::stores::driver::StoreDescription) { if let segue::stores::driver::StoreDescription { version: a0, run_id: a1, is_master: a2, has_shards: a3, neighbours: a4, port: a5, bus_port: a6, uses_tls: a7, sentinels: a8, modules: a9, program: a10, config_file: a11, data_dir: a12 } = x { is!(a0, segue::stores::driver::ServerVersion); is!(a1, std::string::String); is!(a2, bool); is!(a3, bool); is!(a4, std::vec::Vec<segue::config::StoreAddress>); is!(a5, std::option::Option<u16>); is!(a6, std::option::Option<u16>); is!(a7, std::option::Option<bool>); is!(a8, u64); is!(a9, std::vec::Vec<std::string::String>); is!(a10, std::option::Option<std::path::PathBuf>); is!(a11, std::option::Option<std::path::PathBuf>); is!(a12, std::option::Option<std::path::PathBuf>); } } }
pin! { fn f(x: segue::stores::driver::StoreDescription) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::stores::driver::StoreDescription) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::stores::driver::StoreStatus as _; }
pin! { fn f(x: &segue::stores::driver::StoreStatus) { if let segue::stores::driver::StoreStatus { store: a0, version: a1, is_master: a2, link_up: a3, follows: a4, offset: a5, replication_id: a6, loading: a7, is_saving: a8, run_id: a9, is_reserve: a10, followers: a11 } = x { is!(a0, std::string::String); is!(a1, std::string::String); is!(a2, bool); is!(a3, bool); is!(a4, std::option::Option<segue::config::StoreAddress>); is!(a5, u64); is!(a6, std::string::String); is!(a7, bool); is!(a8, bool); is!(a9, std::option::Option<std::string::String>); is!(a10, bool); is!(a11, std::option::Option<usize>); } } }
pin! { fn f<'this>(a0: &'this segue::stores::driver::StoreStatus) -> segue_store::position::Position<'this> { <segue::stores::driver::StoreStatus>::position(a0) } }
pin! { fn f(x: segue::stores::driver::StoreStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver::Survey as _; }
pin! { fn f(x: &segue::stores::driver::Survey) { if let segue::stores::driver::Survey { missing_rights: a0, grant: a1, sentinels: a2, clock_ahead_ms: a3 } = x { is!(a0, std::vec::Vec<std::string::String>); is!(a1, std::string::String); is!(a2, std::option::Option<u64>); is!(a3, std::option::Option<i64>); } } }
pin! { fn f(x: segue::stores::driver::Survey) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver::Switch as _; }
pin! { fn f(x: Is<segue::stores::driver::Switch>) -> Is<segue::stores::driver::Switchover> { x } }
pin! { use segue::stores::driver::Switchover as _; }
pin! { fn f(x: &segue::stores::driver::Switchover) { if let segue::stores::driver::Switchover { to: a0, dial: a1, pause_time_max: a2 } = x { is!(a0, segue::config::StoreAddress); is!(a1, segue::config::StoreAddress); is!(a2, std::time::Duration); } } }
pin! { fn f(x: segue::stores::driver::Switchover) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::driver::SwitchoverControl as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync where Other: segue::stores::driver::SwitchoverControl { x } }
pin! { fn f(x: &dyn segue::stores::driver::SwitchoverControl) {  } }
pin! { struct Own<T>(T); impl<Other> segue::stores::driver::SwitchoverControl for Own<Other> where Other: segue::stores::driver::SwitchoverControl, Self: std::marker::Send + std::marker::Sync { fn still_wanted<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = bool> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue::stores::driver::SwitchoverControl for Own<Other> where Other: segue::stores::driver::SwitchoverControl, Self: std::marker::Send + std::marker::Sync { fn still_wanted<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = bool> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn may_act<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = bool> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn may_undo<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = bool> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn agreement(self: &Self) -> std::option::Option<&dyn segue_store::switchover::Agreement> { loop {} } fn save_demotion<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn save_parking<'life0, 'async_trait>(self: &'life0 Self) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = ()> + std::marker::Send + 'async_trait>> where Self: 'async_trait, 'life0: 'async_trait { loop {} } fn needs_rewrite(self: &Self, _: segue_store::switchover::Party) -> bool { loop {} } fn writes_paused(self: &Self, _: std::time::Duration) { loop {} } fn clients_resumed(self: &Self, _: segue_store::carried::ClientImpact) { loop {} } fn ignored_settings(self: &Self) -> std::vec::Vec<std::string::String> { loop {} } fn waived(self: &Self) -> std::vec::Vec<segue_api::cause_code::CauseCode> { loop {} } fn secondary_position(self: &Self) -> std::option::Option<segue_core::StreamPosition> { loop {} } fn carries_secondary(self: &Self) -> std::option::Option<bool> { loop {} } fn corrects_bus(self: &Self) -> bool { loop {} } fn relies_on_acknowledgements(self: &Self) -> bool { loop {} } } }
pin! { use segue::stores::exec as _; }
pin! { use segue::stores::exec::ExecDriver as _; }
pin! { fn f(x: &segue::stores::exec::ExecDriver) { if let segue::stores::exec::ExecDriver { .. } = x { } } }
pin! { fn f(a0: std::sync::Arc<segue::stores::directory::NodeDirectory>, a1: segue::config::exec::ExecCommands, a2: std::option::Option<std::path::PathBuf>) -> segue::stores::exec::ExecDriver { <segue::stores::exec::ExecDriver>::new(a0, a1, a2) } }
pin! { fn f(x: segue::stores::exec::ExecDriver) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::stores::exec::ExecProbe as _; }
pin! { fn f(x: &segue::stores::exec::ExecProbe) { if let segue::stores::exec::ExecProbe(a0) = x { is!(a0, segue::config::exec::ExecCommands); } } }
pin! { fn f(x: segue::stores::exec::ExecProbe) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + segue::stores::driver::Probe { x } }
pin! { use segue::stores::exec::fuzz_answer as _; }
pin! { fn f(a0: &str) { segue::stores::exec::fuzz_answer(a0) } }
pin! { use segue::stores::master_finder as _; }
pin! { use segue::stores::master_finder::MasterFinder as _; }
pin! { fn f(x: &segue::stores::master_finder::MasterFinder) { if let segue::stores::master_finder::MasterFinder { .. } = x { } } }
pin! { async fn f<'this>(a0: &'this segue::stores::master_finder::MasterFinder, a1: &segue::stores::directory::NodeDirectory) -> std::option::Option<segue_core::PeerName> { <segue::stores::master_finder::MasterFinder>::find(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::master_finder::MasterFinder, a1: &segue::stores::directory::NodeDirectory) -> std::option::Option<segue_core::PeerName> { <segue::stores::master_finder::MasterFinder>::find_now(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::master_finder::MasterFinder, a1: &segue::stores::directory::NodeDirectory) -> segue_store::master_finder::Finding { <segue::stores::master_finder::MasterFinder>::examine(a0, a1).await } }
pin! { fn f<'this>(a0: &'this segue::stores::master_finder::MasterFinder) -> std::option::Option<segue_core::PeerName> { <segue::stores::master_finder::MasterFinder>::last(a0) } }
pin! { fn f<'this>(a0: &'this segue::stores::master_finder::MasterFinder, a1: std::option::Option<segue_core::PeerName>) { <segue::stores::master_finder::MasterFinder>::set_agreed(a0, a1) } }
pin! { async fn f<'this>(a0: &'this segue::stores::master_finder::MasterFinder, a1: &segue::stores::directory::NodeDirectory) { <segue::stores::master_finder::MasterFinder>::follow_managers(a0, a1).await } }
pin! { async fn f<'this>(a0: &'this segue::stores::master_finder::MasterFinder) { <segue::stores::master_finder::MasterFinder>::await_new_ruling(a0).await } }
pin! { fn f(x: segue::stores::master_finder::MasterFinder) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::default::Default { x } }
pin! { use segue::stores::no_driver as _; }
pin! { use segue::stores::no_driver::NoDriver as _; }
pin! { fn f(x: &segue::stores::no_driver::NoDriver) { if let segue::stores::no_driver::NoDriver = x { } } }
pin! { fn f(x: segue::stores::no_driver::NoDriver) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::stores::redis as _; }
pin! { use segue::stores::redis::Failed as _; }
pin! { fn f(x: &segue::stores::redis::Failed) { if let segue::stores::redis::Failed::Dial(a0) = x { is!(a0, std::io::Error); } } }
pin! { fn f(x: &segue::stores::redis::Failed) { if let segue::stores::redis::Failed::Tls(a0) = x { is!(a0, segue::tls::TlsError); } } }
pin! { fn f(x: &segue::stores::redis::Failed) { if let segue::stores::redis::Failed::Redis(a0) = x { is!(a0, redis::RedisError); } } }
pin! { fn f(x: &segue::stores::redis::Failed) { if let segue::stores::redis::Failed::Login(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::stores::redis::Failed) { if let segue::stores::redis::Failed::TimedOut(a0) = x { is!(a0, std::time::Duration); } } }
pin! { fn f(x: &segue::stores::redis::Failed) { if let segue::stores::redis::Failed::Unnamed = x { } } }
pin! { fn f(x: &segue::stores::redis::Failed) { match *x { segue::stores::redis::Failed::Dial { .. } => {} segue::stores::redis::Failed::Tls { .. } => {} segue::stores::redis::Failed::Redis { .. } => {} segue::stores::redis::Failed::Login { .. } => {} segue::stores::redis::Failed::TimedOut { .. } => {} segue::stores::redis::Failed::Unnamed { .. } => {} } } }
pin! { fn f<'this>(a0: &'this segue::stores::redis::Failed) -> bool { <segue::stores::redis::Failed>::is_no_login(a0) } }
pin! { fn f<'this>(a0: &'this segue::stores::redis::Failed) -> bool { <segue::stores::redis::Failed>::is_refused_login(a0) } }
pin! { fn f(x: segue::stores::redis::Failed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<std::io::Error> + std::convert::From<segue::tls::TlsError> + std::convert::From<redis::RedisError> { x } }
pin! { use segue::stores::redis::Identity as _; }
pin! { fn f(x: Is<segue::stores::redis::Identity>) -> Is<segue::stores::driver::ServerVersion> { x } }
pin! { use segue::stores::redis::ProbeError as _; }
pin! { fn f(x: &segue::stores::redis::ProbeError) { if let segue::stores::redis::ProbeError::TimedOut(a0, a1) = x { is!(a0, std::string::String); is!(a1, std::time::Duration); } } }
pin! { fn f(x: &segue::stores::redis::ProbeError) { if let segue::stores::redis::ProbeError::Failed(a0, a1) = x { is!(a0, std::string::String); is!(a1, segue::stores::redis::Failed); } } }
pin! { fn f(x: &segue::stores::redis::ProbeError) { if let segue::stores::redis::ProbeError::NoVersion(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::stores::redis::ProbeError) { match *x { segue::stores::redis::ProbeError::TimedOut { .. } => {} segue::stores::redis::ProbeError::Failed { .. } => {} segue::stores::redis::ProbeError::NoVersion { .. } => {} } } }
pin! { fn f(x: segue::stores::redis::ProbeError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { x } }
pin! { use segue::stores::redis::RedisDriver as _; }
pin! { fn f(x: &segue::stores::redis::RedisDriver) { if let segue::stores::redis::RedisDriver { .. } = x { } } }
pin! { fn f(a0: segue::stores::directory::DriverOptions) -> segue::stores::redis::RedisDriver { <segue::stores::redis::RedisDriver>::new(a0) } }
pin! { fn f(x: segue::stores::redis::RedisDriver) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::stores::redis::RedisProbe as _; }
pin! { fn f(x: &segue::stores::redis::RedisProbe) { if let segue::stores::redis::RedisProbe(a0) = x { is!(a0, std::vec::Vec<&'static segue_core::Capability>); } } }
pin! { fn f(x: segue::stores::redis::RedisProbe) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + segue::stores::driver::Probe { x } }
pin! { use segue::stores::redis::Way as _; }
pin! { fn f(x: Is<segue::stores::redis::Way>) -> Is<segue::stores::driver::ConnectOptions> { x } }
pin! { use segue::stores::redis::fuzz_answer as _; }
pin! { fn f(a0: &str) { segue::stores::redis::fuzz_answer(a0) } }
pin! { use segue::stores::redis::probe as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<segue::stores::driver::ServerVersion, segue::stores::redis::ProbeError> { segue::stores::redis::probe(a0).await } }
pin! { use segue::stores::redis::rehearsal as _; }
pin! { use segue::stores::redis::rehearsal::Comparison as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Comparison) { if let segue::stores::redis::rehearsal::Comparison { keys: a0, expected: a1, differing: a2 } = x { is!(a0, usize); is!(a1, usize); is!(a2, std::vec::Vec<segue::stores::redis::rehearsal::Key>); } } }
pin! { fn f(x: segue::stores::redis::rehearsal::Comparison) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::redis::rehearsal::Dumped as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Dumped) { if let segue::stores::redis::rehearsal::Dumped::Plain = x { } } }
pin! { fn f(x: &segue::stores::redis::rehearsal::Dumped) { if let segue::stores::redis::rehearsal::Dumped::Value(a0) = x { is!(a0, std::vec::Vec<u8>); } } }
pin! { fn f(x: &segue::stores::redis::rehearsal::Dumped) { if let segue::stores::redis::rehearsal::Dumped::TooLarge = x { } } }
pin! { fn f(x: &segue::stores::redis::rehearsal::Dumped) { match *x { segue::stores::redis::rehearsal::Dumped::Plain { .. } => {} segue::stores::redis::rehearsal::Dumped::Value { .. } => {} segue::stores::redis::rehearsal::Dumped::TooLarge { .. } => {} } } }
pin! { fn f(x: segue::stores::redis::rehearsal::Dumped) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::redis::rehearsal::IsExpected as _; }
pin! { fn f<'a>(x: Is<segue::stores::redis::rehearsal::IsExpected<'a>>) -> Is<&'a (dyn std::ops::Fn(&str, std::option::Option<&[u8]>) -> bool + std::marker::Sync)> { x } }
pin! { use segue::stores::redis::rehearsal::KEYS_MAX as _; }
pin! { const _: usize = segue::stores::redis::rehearsal::KEYS_MAX; }
pin! { use segue::stores::redis::rehearsal::Key as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Key) { if let segue::stores::redis::rehearsal::Key { db: a0, name: a1 } = x { is!(a0, u64); is!(a1, std::vec::Vec<u8>); } } }
pin! { fn f<'this>(a0: &'this segue::stores::redis::rehearsal::Key) -> std::string::String { <segue::stores::redis::rehearsal::Key>::display_name(a0) } }
pin! { fn f(x: segue::stores::redis::rehearsal::Key) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::redis::rehearsal::Load as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Load) { if let segue::stores::redis::rehearsal::Load { data_bytes: a0, process_bytes: a1, fork: a2, copied_bytes: a3, is_saving: a4 } = x { is!(a0, u64); is!(a1, u64); is!(a2, std::time::Duration); is!(a3, u64); is!(a4, bool); } } }
pin! { fn f(x: segue::stores::redis::rehearsal::Load) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + std::convert::From<&'static segue_family_redis::info::Info> { x } }
pin! { use segue::stores::redis::rehearsal::Position as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Position) { if let segue::stores::redis::rehearsal::Position { offset: a0, is_acknowledged: a1 } = x { is!(a0, u64); is!(a1, bool); } } }
pin! { fn f(x: segue::stores::redis::rehearsal::Position) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::redis::rehearsal::Program as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Program) { if let segue::stores::redis::rehearsal::Program { path: a0, databases: a1 } = x { is!(a0, std::option::Option<std::string::String>); is!(a1, std::option::Option<u64>); } } }
pin! { fn f(x: segue::stores::redis::rehearsal::Program) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::redis::rehearsal::Reader as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Reader) { if let segue::stores::redis::rehearsal::Reader { .. } = x { } } }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<segue::stores::redis::rehearsal::Reader, segue::stores::driver::DriverError> { <segue::stores::redis::rehearsal::Reader>::open(a0).await } }
pin! { async fn f<'this>(a0: &'this mut segue::stores::redis::rehearsal::Reader) -> std::result::Result<segue::stores::redis::rehearsal::Position, segue::stores::driver::DriverError> { <segue::stores::redis::rehearsal::Reader>::position(a0).await } }
pin! { async fn f<'this>(a0: &'this mut segue::stores::redis::rehearsal::Reader, a1: u64, a2: &[std::vec::Vec<u8>]) -> std::result::Result<std::vec::Vec<segue::stores::redis::rehearsal::Dumped>, segue::stores::driver::DriverError> { <segue::stores::redis::rehearsal::Reader>::dump(a0, a1, a2).await } }
pin! { fn f(x: segue::stores::redis::rehearsal::Reader) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::stores::redis::rehearsal::Sync as _; }
pin! { fn f(x: &segue::stores::redis::rehearsal::Sync) { if let segue::stores::redis::rehearsal::Sync { is_complete: a0, loaded_bytes: a1 } = x { is!(a0, bool); is!(a1, u64); } } }
pin! { fn f(x: segue::stores::redis::rehearsal::Sync) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::stores::redis::rehearsal::compare_unless as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions, a1: &segue::stores::driver::ConnectOptions, a2: usize, a3: std::option::Option<segue::stores::redis::rehearsal::IsExpected<'_>>) -> std::result::Result<segue::stores::redis::rehearsal::Comparison, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::compare_unless(a0, a1, a2, a3).await } }
pin! { use segue::stores::redis::rehearsal::connect_blocking as _; }
pin! { fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<redis::Connection, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::connect_blocking(a0) } }
pin! { use segue::stores::redis::rehearsal::expect_pauses as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<(), segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::expect_pauses(a0).await } }
pin! { use segue::stores::redis::rehearsal::follow as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions, a1: &segue::config::StoreAddress, a2: std::option::Option<&segue::config::Credentials>) -> std::result::Result<(), segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::follow(a0, a1, a2).await } }
pin! { use segue::stores::redis::rehearsal::load as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<segue::stores::redis::rehearsal::Load, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::load(a0).await } }
pin! { use segue::stores::redis::rehearsal::missing_command as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions, a1: &segue::stores::driver::ConnectOptions) -> std::result::Result<std::option::Option<std::string::String>, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::missing_command(a0, a1).await } }
pin! { use segue::stores::redis::rehearsal::missing_grant as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<std::option::Option<std::string::String>, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::missing_grant(a0).await } }
pin! { use segue::stores::redis::rehearsal::prepare_reference as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<(), segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::prepare_reference(a0).await } }
pin! { use segue::stores::redis::rehearsal::program as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<segue::stores::redis::rehearsal::Program, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::program(a0).await } }
pin! { use segue::stores::redis::rehearsal::protect as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions, a1: &segue::config::Secret) -> std::result::Result<(), segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::protect(a0, a1).await } }
pin! { use segue::stores::redis::rehearsal::shut_down as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> bool { segue::stores::redis::rehearsal::shut_down(a0).await } }
pin! { use segue::stores::redis::rehearsal::sync as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions) -> std::result::Result<segue::stores::redis::rehearsal::Sync, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::sync(a0).await } }
pin! { use segue::stores::redis::rehearsal::watch_load as _; }
pin! { async fn f(a0: &segue::stores::driver::ConnectOptions, a1: std::time::Duration, a2: impl std::ops::Fn(segue::stores::redis::rehearsal::Load)) { segue::stores::redis::rehearsal::watch_load(a0, a1, a2).await } }
pin! { use segue::stores::redis::rehearsal::written_keys as _; }
pin! { fn f(a0: &segue::stores::driver::ConnectOptions, a1: std::time::Duration, a2: usize) -> std::result::Result<std::collections::BTreeSet<(u64, std::vec::Vec<u8>)>, segue::stores::driver::DriverError> { segue::stores::redis::rehearsal::written_keys(a0, a1, a2) } }
pin! { use segue::stores::redis::same_address as _; }
pin! { async fn f(a0: &segue::config::StoreAddress, a1: &segue::config::StoreAddress) -> bool { segue::stores::redis::same_address(a0, a1).await } }
pin! { use segue::streams as _; }
pin! { use segue::streams::FILES_MAX as _; }
pin! { const _: usize = segue::streams::FILES_MAX; }
pin! { use segue::streams::FILE_BYTES_MAX as _; }
pin! { const _: u64 = segue::streams::FILE_BYTES_MAX; }
pin! { use segue::streams::Journal as _; }
pin! { fn f(x: Is<segue::streams::Journal>) -> Is<segue::relay::stream_state::Journal> { x } }
pin! { use segue::streams::StreamStates as _; }
pin! { fn f(x: Is<segue::streams::StreamStates>) -> Is<segue::relay::stream_state::StreamStates> { x } }
pin! { use segue::streams::Streams as _; }
pin! { fn f(x: Is<segue::streams::Streams>) -> Is<segue::relay::stream_state::StreamStates> { x } }
pin! { use segue::streams::UNWRITTEN_BYTES_MAX as _; }
pin! { const _: usize = segue::streams::UNWRITTEN_BYTES_MAX; }
pin! { use segue::streams::fuzz_file as _; }
pin! { fn f(a0: &[u8]) { segue::streams::fuzz_file(a0) } }
pin! { use segue::tls as _; }
pin! { use segue::tls::AuthClients as _; }
pin! { fn f(x: &segue::tls::AuthClients) { if let segue::tls::AuthClients::Yes = x { } } }
pin! { fn f(x: &segue::tls::AuthClients) { if let segue::tls::AuthClients::No = x { } } }
pin! { fn f(x: &segue::tls::AuthClients) { if let segue::tls::AuthClients::Optional = x { } } }
pin! { fn f(x: &segue::tls::AuthClients) { match *x { segue::tls::AuthClients::Yes { .. } => {} segue::tls::AuthClients::No { .. } => {} segue::tls::AuthClients::Optional { .. } => {} } } }
pin! { const fn f(a0: segue::tls::AuthClients) -> &'static str { <segue::tls::AuthClients>::label(a0) } }
pin! { fn f(a0: &str) -> std::option::Option<segue::tls::AuthClients> { <segue::tls::AuthClients>::named(a0) } }
pin! { fn f(x: segue::tls::AuthClients) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::tls::AuthClients) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::tls::ClientFiles as _; }
pin! { fn f(x: &segue::tls::ClientFiles) { if let segue::tls::ClientFiles { ca: a0, certificate: a1 } = x { is!(a0, std::path::PathBuf); is!(a1, std::option::Option<(std::path::PathBuf, std::path::PathBuf)>); } } }
pin! { fn f<'this>(a0: &'this segue::tls::ClientFiles) -> std::result::Result<std::sync::Arc<tokio_rustls::rustls::ClientConfig>, segue::tls::KeysError> { <segue::tls::ClientFiles>::read(a0) } }
pin! { fn f(x: segue::tls::ClientFiles) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::tls::Duplex as _; }
pin! { fn f<Other>(x: Other) -> impl tokio::io::AsyncRead + tokio::io::AsyncWrite + std::marker::Unpin + std::marker::Send where Other: segue::tls::Duplex { x } }
pin! { fn f(x: &dyn segue::tls::Duplex) {  } }
pin! { use segue::tls::Files as _; }
pin! { fn f(x: &segue::tls::Files) { if let segue::tls::Files { certificate: a0, key: a1, ca: a2 } = x { is!(a0, std::path::PathBuf); is!(a1, std::path::PathBuf); is!(a2, std::path::PathBuf); } } }
pin! { fn f(x: segue::tls::Files) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::tls::Files) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::tls::Keys as _; }
pin! { fn f(x: &segue::tls::Keys) { if let segue::tls::Keys { .. } = x { } } }
pin! { const fn f<'this>(a0: &'this segue::tls::Keys) -> &'this segue::tls::TlsOptions { <segue::tls::Keys>::settings(a0) } }
pin! { fn f(a0: segue::tls::TlsOptions) -> std::result::Result<segue::tls::Keys, segue::tls::KeysError> { <segue::tls::Keys>::read(a0) } }
pin! { const fn f<'this>(a0: &'this segue::tls::Keys) -> &'this segue::tls::TlsOptions { <segue::tls::Keys>::options(a0) } }
pin! { fn f<'this>(a0: &'this segue::tls::Keys) -> impl std::iter::Iterator<Item = (&'static str, segue::tls::Validity)> { <segue::tls::Keys>::validities(a0) } }
pin! { fn f<'this>(a0: &'this segue::tls::Keys, a1: &str) -> segue::tls::Keys { <segue::tls::Keys>::offering(a0, a1) } }
pin! { fn f(x: segue::tls::Keys) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Debug { x } }
pin! { use segue::tls::KeysError as _; }
pin! { fn f(x: &segue::tls::KeysError) { if let segue::tls::KeysError::Certificate(a0, a1) = x { is!(a0, std::path::PathBuf); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue::tls::KeysError) { if let segue::tls::KeysError::Key(a0, a1) = x { is!(a0, std::path::PathBuf); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue::tls::KeysError) { if let segue::tls::KeysError::Ca(a0, a1) = x { is!(a0, std::path::PathBuf); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue::tls::KeysError) { match *x { segue::tls::KeysError::Certificate { .. } => {} segue::tls::KeysError::Key { .. } => {} segue::tls::KeysError::Ca { .. } => {} } } }
pin! { fn f(x: segue::tls::KeysError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue::tls::ReloadingKeys as _; }
pin! { fn f(x: &segue::tls::ReloadingKeys) { if let segue::tls::ReloadingKeys { .. } = x { } } }
pin! { fn f(a0: std::option::Option<segue::tls::Keys>, a1: prometheus::IntCounterVec) -> segue::tls::ReloadingKeys { <segue::tls::ReloadingKeys>::new(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::tls::ReloadingKeys, a1: std::option::Option<segue::tls::Keys>) { <segue::tls::ReloadingKeys>::replace(a0, a1) } }
pin! { async fn f<'this>(a0: &'this std::sync::Arc<segue::tls::ReloadingKeys>) -> std::option::Option<std::sync::Arc<segue::tls::Keys>> { <segue::tls::ReloadingKeys>::keys(a0).await } }
pin! { fn f<'this>(a0: &'this segue::tls::ReloadingKeys) -> std::option::Option<std::sync::Arc<segue::tls::Keys>> { <segue::tls::ReloadingKeys>::in_use(a0) } }
pin! { fn f(x: segue::tls::ReloadingKeys) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::tls::Stream as _; }
pin! { fn f(x: &segue::tls::Stream) { if let segue::tls::Stream::Plain(a0) = x { is!(a0, tokio::net::TcpStream); } } }
pin! { fn f(x: &segue::tls::Stream) { if let segue::tls::Stream::Tls(a0) = x { is!(a0, std::boxed::Box<segue::tls::stream::Tls>); } } }
pin! { fn f(x: &segue::tls::Stream) { match *x { segue::tls::Stream::Plain { .. } => {} segue::tls::Stream::Tls { .. } => {} } } }
pin! { fn f<'this>(a0: &'this segue::tls::Stream) -> std::option::Option<segue::tls::stream::Version> { <segue::tls::Stream>::version(a0) } }
pin! { fn f<'this>(a0: &'this segue::tls::Stream) -> std::option::Option<tokio_rustls::rustls::pki_types::CertificateDer<'static>> { <segue::tls::Stream>::certificate(a0) } }
pin! { fn f<'this>(a0: &'this mut segue::tls::Stream) -> (segue::tls::stream::ReadHalf<'this>, segue::tls::stream::WriteHalf<'this>) { <segue::tls::Stream>::split(a0) } }
pin! { fn f(a0: segue::tls::Stream) -> (std::boxed::Box<dyn segue::tls::Duplex>, std::sync::Arc<tokio::net::TcpStream>) { <segue::tls::Stream>::into_parts(a0) } }
pin! { fn f(x: segue::tls::Stream) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::tls::TlsError as _; }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::TimedOut(a0) = x { is!(a0, std::time::Duration); } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::Plain = x { } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::NotPlain = x { } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::NoCertificate = x { } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::Certificate(a0) = x { is!(a0, tokio_rustls::rustls::CertificateError); } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::Alert(a0) = x { is!(a0, tokio_rustls::rustls::AlertDescription); } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::Other(a0) = x { is!(a0, tokio_rustls::rustls::Error); } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::NoKeys = x { } } }
pin! { fn f(x: &segue::tls::TlsError) { if let segue::tls::TlsError::Io(a0) = x { is!(a0, std::io::Error); } } }
pin! { fn f(x: &segue::tls::TlsError) { match *x { segue::tls::TlsError::TimedOut { .. } => {} segue::tls::TlsError::Plain { .. } => {} segue::tls::TlsError::NotPlain { .. } => {} segue::tls::TlsError::NoCertificate { .. } => {} segue::tls::TlsError::Certificate { .. } => {} segue::tls::TlsError::Alert { .. } => {} segue::tls::TlsError::Other { .. } => {} segue::tls::TlsError::NoKeys { .. } => {} segue::tls::TlsError::Io { .. } => {} } } }
pin! { const fn f<'this>(a0: &'this segue::tls::TlsError) -> std::option::Option<&'static str> { <segue::tls::TlsError>::label(a0) } }
pin! { fn f(a0: &std::io::Error) -> std::option::Option<segue::tls::TlsError> { <segue::tls::TlsError>::in_error(a0) } }
pin! { fn f() { is!(&<segue::tls::TlsError>::LABELS, [&str; 11]); } }
pin! { fn f(x: segue::tls::TlsError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<tokio_rustls::rustls::Error> + std::convert::From<std::io::Error> { x } }
pin! { use segue::tls::TlsOptions as _; }
pin! { fn f(x: &segue::tls::TlsOptions) { if let segue::tls::TlsOptions { files: a0, auth_clients: a1, verify_name: a2 } = x { is!(a0, segue::tls::Files); is!(a1, segue::tls::AuthClients); is!(a2, bool); } } }
pin! { fn f(x: segue::tls::TlsOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::tls::TlsOptions) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::tls::Validity as _; }
pin! { fn f(x: &segue::tls::Validity) { if let segue::tls::Validity { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::tls::Validity) -> i64 { <segue::tls::Validity>::end_unix_s(a0) } }
pin! { fn f<'this>(a0: &'this segue::tls::Validity, a1: std::time::SystemTime) -> std::option::Option<std::string::String> { <segue::tls::Validity>::fault(a0, a1) } }
pin! { fn f(x: segue::tls::Validity) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::tls::begins_tls as _; }
pin! { fn f(a0: &[u8]) -> bool { segue::tls::begins_tls(a0) } }
pin! { use segue::tls::client as _; }
pin! { use segue::tls::client::ClientFiles as _; }
pin! { fn f(x: Is<segue::tls::client::ClientFiles>) -> Is<segue::tls::ClientFiles> { x } }
pin! { use segue::tls::current as _; }
pin! { use segue::tls::current::Current as _; }
pin! { fn f(x: Is<segue::tls::current::Current>) -> Is<segue::tls::ReloadingKeys> { x } }
pin! { use segue::tls::error as _; }
pin! { use segue::tls::error::TlsError as _; }
pin! { fn f(x: Is<segue::tls::error::TlsError>) -> Is<segue::tls::TlsError> { x } }
pin! { use segue::tls::handshake as _; }
pin! { use segue::tls::handshake::accept as _; }
pin! { async fn f(a0: &segue::tls::Keys, a1: tokio::net::TcpStream, a2: std::time::Duration) -> std::result::Result<segue::tls::Stream, segue::tls::TlsError> { segue::tls::handshake::accept(a0, a1, a2).await } }
pin! { use segue::tls::handshake::connect as _; }
pin! { async fn f(a0: &segue::tls::Keys, a1: &str, a2: tokio::net::TcpStream, a3: std::time::Duration) -> std::result::Result<segue::tls::Stream, segue::tls::TlsError> { segue::tls::handshake::connect(a0, a1, a2, a3).await } }
pin! { use segue::tls::handshake::connect_as as _; }
pin! { async fn f(a0: &std::sync::Arc<tokio_rustls::rustls::ClientConfig>, a1: &str, a2: tokio::net::TcpStream, a3: std::time::Duration) -> std::result::Result<segue::tls::Stream, segue::tls::TlsError> { segue::tls::handshake::connect_as(a0, a1, a2, a3).await } }
pin! { use segue::tls::keys as _; }
pin! { use segue::tls::keys::AuthClients as _; }
pin! { fn f(x: Is<segue::tls::keys::AuthClients>) -> Is<segue::tls::AuthClients> { x } }
pin! { use segue::tls::keys::Files as _; }
pin! { fn f(x: Is<segue::tls::keys::Files>) -> Is<segue::tls::Files> { x } }
pin! { use segue::tls::keys::Keys as _; }
pin! { fn f(x: Is<segue::tls::keys::Keys>) -> Is<segue::tls::Keys> { x } }
pin! { use segue::tls::keys::KeysError as _; }
pin! { fn f(x: Is<segue::tls::keys::KeysError>) -> Is<segue::tls::KeysError> { x } }
pin! { use segue::tls::keys::Settings as _; }
pin! { fn f(x: Is<segue::tls::keys::Settings>) -> Is<segue::tls::TlsOptions> { x } }
pin! { use segue::tls::keys::TlsOptions as _; }
pin! { fn f(x: Is<segue::tls::keys::TlsOptions>) -> Is<segue::tls::TlsOptions> { x } }
pin! { use segue::tls::names as _; }
pin! { use segue::tls::names::is_named as _; }
pin! { fn f(a0: &tokio_rustls::rustls::pki_types::CertificateDer<'_>, a1: &str) -> bool { segue::tls::names::is_named(a0, a1) } }
pin! { use segue::tls::reloading as _; }
pin! { use segue::tls::reloading::ReloadingKeys as _; }
pin! { fn f(x: Is<segue::tls::reloading::ReloadingKeys>) -> Is<segue::tls::ReloadingKeys> { x } }
pin! { use segue::tls::stream as _; }
pin! { use segue::tls::stream::Duplex as _; }
pin! { use segue::tls::stream::RECORD_BYTES_MAX as _; }
pin! { const _: usize = segue::tls::stream::RECORD_BYTES_MAX; }
pin! { use segue::tls::stream::ReadHalf as _; }
pin! { fn f<'s>(x: &segue::tls::stream::ReadHalf<'s>) { if let segue::tls::stream::ReadHalf::Plain(a0) = x { is!(a0, tokio::net::tcp::ReadHalf<'s>); } } }
pin! { fn f<'s>(x: &segue::tls::stream::ReadHalf<'s>) { if let segue::tls::stream::ReadHalf::Tls(a0) = x { is!(a0, tokio::io::ReadHalf<&'s mut tokio_rustls::TlsStream<segue::tls::stream::SharedTcp>>); } } }
pin! { fn f<'s>(x: &segue::tls::stream::ReadHalf<'s>) { match *x { segue::tls::stream::ReadHalf::Plain { .. } => {} segue::tls::stream::ReadHalf::Tls { .. } => {} } } }
pin! { fn f<'this>(a0: &'this mut segue::tls::stream::ReadHalf<'static>, a1: &mut std::task::Context<'_>, a2: &mut bytes::BytesMut, a3: &impl std::ops::Fn() -> usize) -> std::task::Poll<std::io::Result<usize>> { <segue::tls::stream::ReadHalf<'static>>::poll_read_into(a0, a1, a2, a3) } }
pin! { fn f<'s>(x: segue::tls::stream::ReadHalf<'s>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::tls::stream::SharedTcp as _; }
pin! { fn f(x: &segue::tls::stream::SharedTcp) { if let segue::tls::stream::SharedTcp { .. } = x { } } }
pin! { fn f(x: segue::tls::stream::SharedTcp) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + tokio::io::AsyncRead + tokio::io::AsyncWrite { x } }
pin! { use segue::tls::stream::Stream as _; }
pin! { fn f(x: Is<segue::tls::stream::Stream>) -> Is<segue::tls::Stream> { x } }
pin! { use segue::tls::stream::Tls as _; }
pin! { fn f(x: &segue::tls::stream::Tls) { if let segue::tls::stream::Tls { .. } = x { } } }
pin! { fn f(x: segue::tls::stream::Tls) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::tls::stream::Version as _; }
pin! { fn f(x: &segue::tls::stream::Version) { if let segue::tls::stream::Version::V1_2 = x { } } }
pin! { fn f(x: &segue::tls::stream::Version) { if let segue::tls::stream::Version::V1_3 = x { } } }
pin! { fn f(x: &segue::tls::stream::Version) { match *x { segue::tls::stream::Version::V1_2 { .. } => {} segue::tls::stream::Version::V1_3 { .. } => {} } } }
pin! { const fn f(a0: segue::tls::stream::Version) -> &'static str { <segue::tls::stream::Version>::label(a0) } }
pin! { fn f(x: segue::tls::stream::Version) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::tls::stream::Wire as _; }
pin! { fn f(x: Is<segue::tls::stream::Wire>) -> Is<segue::tls::stream::SharedTcp> { x } }
pin! { use segue::tls::stream::WriteHalf as _; }
pin! { fn f<'s>(x: &segue::tls::stream::WriteHalf<'s>) { if let segue::tls::stream::WriteHalf::Plain(a0) = x { is!(a0, tokio::net::tcp::WriteHalf<'s>); } } }
pin! { fn f<'s>(x: &segue::tls::stream::WriteHalf<'s>) { if let segue::tls::stream::WriteHalf::Tls { write: a0, tcp: a1, unflushed: a2 } = x { is!(a0, tokio::io::WriteHalf<&'s mut tokio_rustls::TlsStream<segue::tls::stream::SharedTcp>>); is!(a1, &'s tokio::net::TcpStream); is!(a2, bool); } } }
pin! { fn f<'s>(x: &segue::tls::stream::WriteHalf<'s>) { match *x { segue::tls::stream::WriteHalf::Plain { .. } => {} segue::tls::stream::WriteHalf::Tls { .. } => {} } } }
pin! { fn f<'this>(a0: &'this segue::tls::stream::WriteHalf<'static>) -> &'this tokio::net::TcpStream { <segue::tls::stream::WriteHalf<'static>>::tcp(a0) } }
pin! { const fn f<'this>(a0: &'this segue::tls::stream::WriteHalf<'static>) -> bool { <segue::tls::stream::WriteHalf<'static>>::is_unflushed(a0) } }
pin! { fn f(x: segue::tls::stream::WriteHalf<'static>) -> impl tokio::io::AsyncWrite { x } }
pin! { fn f<'s>(x: segue::tls::stream::WriteHalf<'s>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::tls::stream::poll_read_record as _; }
pin! { fn f(a0: std::pin::Pin<&mut (impl tokio::io::AsyncRead + ?Sized)>, a1: &mut std::task::Context<'_>, a2: &mut tokio::io::ReadBuf<'_>) -> std::task::Poll<std::io::Result<()>> { segue::tls::stream::poll_read_record(a0, a1, a2) } }
pin! { use segue::tls::validity as _; }
pin! { use segue::tls::validity::Validity as _; }
pin! { fn f(x: Is<segue::tls::validity::Validity>) -> Is<segue::tls::Validity> { x } }
pin! { use segue::upgrade as _; }
pin! { use segue::upgrade::action as _; }
pin! { use segue::upgrade::action::Action as _; }
pin! { fn f(x: Is<segue::upgrade::action::Action>) -> Is<segue::upgrade::steps::Action> { x } }
pin! { use segue::upgrade::action::ActionId as _; }
pin! { fn f(x: Is<segue::upgrade::action::ActionId>) -> Is<segue::upgrade::steps::ActionId> { x } }
pin! { use segue::upgrade::action::Do as _; }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::Preflight = x { } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::PassGate(a0) = x { is!(a0, segue::upgrade::action::Gate); } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::MoveMaster { to: a0 } = x { is!(a0, segue_core::PeerName); } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::Stop = x { } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::SetAside(a0) = x { is!(a0, segue::upgrade::steps::Generation); } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::Install(a0) = x { is!(a0, segue::upgrade::steps::Generation); } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::Start = x { } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::CatchUp = x { } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::Notify(a0) = x { is!(a0, segue::upgrade::steps::Generation); } } }
pin! { fn f(x: &segue::upgrade::action::Do) { if let segue::upgrade::action::Do::Finalize = x { } } }
pin! { fn f(x: &segue::upgrade::action::Do) { match *x { segue::upgrade::action::Do::Preflight { .. } => {} segue::upgrade::action::Do::PassGate { .. } => {} segue::upgrade::action::Do::MoveMaster { .. } => {} segue::upgrade::action::Do::Stop { .. } => {} segue::upgrade::action::Do::SetAside { .. } => {} segue::upgrade::action::Do::Install { .. } => {} segue::upgrade::action::Do::Start { .. } => {} segue::upgrade::action::Do::CatchUp { .. } => {} segue::upgrade::action::Do::Notify { .. } => {} segue::upgrade::action::Do::Finalize { .. } => {} } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::action::Do) -> bool { <segue::upgrade::action::Do>::is_gate(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::action::Do) -> &'static str { <segue::upgrade::action::Do>::label(a0) } }
pin! { fn f(x: segue::upgrade::action::Do) -> impl std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::action::Do) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::action::Gate as _; }
pin! { fn f(x: &segue::upgrade::action::Gate) { if let segue::upgrade::action::Gate::Before = x { } } }
pin! { fn f(x: &segue::upgrade::action::Gate) { if let segue::upgrade::action::Gate::After = x { } } }
pin! { fn f(x: &segue::upgrade::action::Gate) { match *x { segue::upgrade::action::Gate::Before { .. } => {} segue::upgrade::action::Gate::After { .. } => {} } } }
pin! { fn f(x: segue::upgrade::action::Gate) -> impl std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::action::Gate) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::action::Generation as _; }
pin! { fn f(x: Is<segue::upgrade::action::Generation>) -> Is<segue::upgrade::steps::Generation> { x } }
pin! { use segue::upgrade::action::Moment as _; }
pin! { fn f(x: Is<segue::upgrade::action::Moment>) -> Is<segue::upgrade::steps::Timestamp> { x } }
pin! { use segue::upgrade::action::Outcome as _; }
pin! { fn f(x: Is<segue::upgrade::action::Outcome>) -> Is<segue::upgrade::steps::Outcome> { x } }
pin! { use segue::upgrade::action::Step as _; }
pin! { fn f(x: Is<segue::upgrade::action::Step>) -> Is<segue::upgrade::steps::Step> { x } }
pin! { use segue::upgrade::action::StoredGate as _; }
pin! { fn f(x: Is<segue::upgrade::action::StoredGate>) -> Is<segue::upgrade::action::Gate> { x } }
pin! { use segue::upgrade::action::StoredStep as _; }
pin! { fn f(x: Is<segue::upgrade::action::StoredStep>) -> Is<segue::upgrade::action::Do> { x } }
pin! { use segue::upgrade::action::Timestamp as _; }
pin! { fn f(x: Is<segue::upgrade::action::Timestamp>) -> Is<segue::upgrade::steps::Timestamp> { x } }
pin! { use segue::upgrade::ahead as _; }
pin! { use segue::upgrade::ahead::AHEAD_MAX as _; }
pin! { const _: usize = segue::upgrade::ahead::AHEAD_MAX; }
pin! { use segue::upgrade::ahead::Ahead as _; }
pin! { fn f(x: Is<segue::upgrade::ahead::Ahead>) -> Is<segue::upgrade::forecast::ForecastItem> { x } }
pin! { use segue::upgrade::ahead::What as _; }
pin! { fn f(x: Is<segue::upgrade::ahead::What>) -> Is<segue::upgrade::forecast::ForecastEvent> { x } }
pin! { use segue::upgrade::ahead::ahead as _; }
pin! { fn f(a0: &segue::upgrade::transaction::Transaction, a1: segue::upgrade::steps::Timestamp, a2: impl std::ops::Fn(segue::upgrade::steps::Step) -> std::time::Duration) -> std::vec::Vec<segue::upgrade::forecast::ForecastItem> { segue::upgrade::ahead::ahead(a0, a1, a2) } }
pin! { use segue::upgrade::authority as _; }
pin! { use segue::upgrade::authority::Authority as _; }
pin! { fn f(x: &segue::upgrade::authority::Authority) { if let segue::upgrade::authority::Authority { term: a0, switchover: a1, held: a2, manager_epoch: a3, .. } = x { is!(a0, u64); is!(a1, std::option::Option<segue::upgrade::steps::ActionId>); is!(a2, std::collections::BTreeMap<segue_core::PeerName, std::option::Option<std::string::String>>); is!(a3, std::option::Option<u64>); } } }
pin! { fn f(x: segue::upgrade::authority::Authority) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::authority::Authority) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::authority::RoleChange as _; }
pin! { fn f(x: &segue::upgrade::authority::RoleChange) { if let segue::upgrade::authority::RoleChange::Begin { action: a0, run: a1, manager_epoch: a2 } = x { is!(a0, segue::upgrade::steps::ActionId); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<u64>); } } }
pin! { fn f(x: &segue::upgrade::authority::RoleChange) { if let segue::upgrade::authority::RoleChange::Appoint(a0) = x { is!(a0, segue_core::PeerName); } } }
pin! { fn f(x: &segue::upgrade::authority::RoleChange) { if let segue::upgrade::authority::RoleChange::Release(a0) = x { is!(a0, segue_core::PeerName); } } }
pin! { fn f(x: &segue::upgrade::authority::RoleChange) { match *x { segue::upgrade::authority::RoleChange::Begin { .. } => {} segue::upgrade::authority::RoleChange::Appoint { .. } => {} segue::upgrade::authority::RoleChange::Release { .. } => {} } } }
pin! { fn f(x: segue::upgrade::authority::RoleChange) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::authority::RoleChange) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::desk as _; }
pin! { use segue::upgrade::desk::UpgradeDesk as _; }
pin! { use segue::upgrade::fleet as _; }
pin! { use segue::upgrade::fleet::Fleet as _; }
pin! { fn f(x: Is<segue::upgrade::fleet::Fleet>) -> Is<segue::upgrade::topology::Topology> { x } }
pin! { use segue::upgrade::fleet::Member as _; }
pin! { fn f(x: Is<segue::upgrade::fleet::Member>) -> Is<segue::upgrade::topology::NodeView> { x } }
pin! { use segue::upgrade::fleet::Role as _; }
pin! { fn f(x: Is<segue::upgrade::fleet::Role>) -> Is<segue::upgrade::topology::Role> { x } }
pin! { use segue::upgrade::forecast as _; }
pin! { use segue::upgrade::forecast::ForecastEvent as _; }
pin! { fn f(x: &segue::upgrade::forecast::ForecastEvent) { if let segue::upgrade::forecast::ForecastEvent::Step(a0) = x { is!(a0, segue::upgrade::steps::Action); } } }
pin! { fn f(x: &segue::upgrade::forecast::ForecastEvent) { if let segue::upgrade::forecast::ForecastEvent::Rest(a0) = x { is!(a0, std::time::Duration); } } }
pin! { fn f(x: &segue::upgrade::forecast::ForecastEvent) { if let segue::upgrade::forecast::ForecastEvent::Soak(a0) = x { is!(a0, std::time::Duration); } } }
pin! { fn f(x: &segue::upgrade::forecast::ForecastEvent) { if let segue::upgrade::forecast::ForecastEvent::Hold = x { } } }
pin! { fn f(x: &segue::upgrade::forecast::ForecastEvent) { if let segue::upgrade::forecast::ForecastEvent::Decide(a0) = x { is!(a0, std::option::Option<std::time::Duration>); } } }
pin! { fn f(x: &segue::upgrade::forecast::ForecastEvent) { if let segue::upgrade::forecast::ForecastEvent::End(a0) = x { is!(a0, segue::upgrade::transaction::Phase); } } }
pin! { fn f(x: &segue::upgrade::forecast::ForecastEvent) { match *x { segue::upgrade::forecast::ForecastEvent::Step { .. } => {} segue::upgrade::forecast::ForecastEvent::Rest { .. } => {} segue::upgrade::forecast::ForecastEvent::Soak { .. } => {} segue::upgrade::forecast::ForecastEvent::Hold { .. } => {} segue::upgrade::forecast::ForecastEvent::Decide { .. } => {} segue::upgrade::forecast::ForecastEvent::End { .. } => {} } } }
pin! { fn f(x: segue::upgrade::forecast::ForecastEvent) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::upgrade::forecast::ForecastItem as _; }
pin! { fn f(x: &segue::upgrade::forecast::ForecastItem) { if let segue::upgrade::forecast::ForecastItem { at: a0, event: a1 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::forecast::ForecastEvent); } } }
pin! { fn f(x: segue::upgrade::forecast::ForecastItem) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::upgrade::forecast::ITEMS_MAX as _; }
pin! { const _: usize = segue::upgrade::forecast::ITEMS_MAX; }
pin! { use segue::upgrade::forecast::forecast as _; }
pin! { fn f(a0: &segue::upgrade::transaction::Transaction, a1: segue::upgrade::steps::Timestamp, a2: impl std::ops::Fn(segue::upgrade::steps::Step) -> std::time::Duration) -> std::vec::Vec<segue::upgrade::forecast::ForecastItem> { segue::upgrade::forecast::forecast(a0, a1, a2) } }
pin! { use segue::upgrade::format as _; }
pin! { use segue::upgrade::format::CODES as _; }
pin! { const _: u32 = segue::upgrade::format::CODES; }
pin! { use segue::upgrade::format::ETCD_LOG as _; }
pin! { const _: u32 = segue::upgrade::format::ETCD_LOG; }
pin! { use segue::upgrade::format::FENCING as _; }
pin! { const _: u32 = segue::upgrade::format::FENCING; }
pin! { use segue::upgrade::format::FIRST as _; }
pin! { const _: u32 = segue::upgrade::format::FIRST; }
pin! { use segue::upgrade::format::KEPT_COMMANDS as _; }
pin! { const _: u32 = segue::upgrade::format::KEPT_COMMANDS; }
pin! { use segue::upgrade::format::LEVEL_OFFSETS as _; }
pin! { const _: u32 = segue::upgrade::format::LEVEL_OFFSETS; }
pin! { use segue::upgrade::format::MANAGERS as _; }
pin! { const _: u32 = segue::upgrade::format::MANAGERS; }
pin! { use segue::upgrade::format::MASTER_RESTARTS as _; }
pin! { const _: u32 = segue::upgrade::format::MASTER_RESTARTS; }
pin! { use segue::upgrade::format::NEWEST as _; }
pin! { const _: u32 = segue::upgrade::format::NEWEST; }
pin! { use segue::upgrade::format::OBSERVE as _; }
pin! { const _: u32 = segue::upgrade::format::OBSERVE; }
pin! { use segue::upgrade::format::OPTIONS as _; }
pin! { const _: u32 = segue::upgrade::format::OPTIONS; }
pin! { use segue::upgrade::format::PAUSES as _; }
pin! { const _: u32 = segue::upgrade::format::PAUSES; }
pin! { use segue::upgrade::format::RAN as _; }
pin! { const _: u32 = segue::upgrade::format::RAN; }
pin! { use segue::upgrade::format::REQUIRED as _; }
pin! { const _: u32 = segue::upgrade::format::REQUIRED; }
pin! { use segue::upgrade::format::ROLLBACK_ONLY as _; }
pin! { const _: u32 = segue::upgrade::format::ROLLBACK_ONLY; }
pin! { use segue::upgrade::format::SAVED as _; }
pin! { const _: u32 = segue::upgrade::format::SAVED; }
pin! { use segue::upgrade::format::SHARDS as _; }
pin! { const _: u32 = segue::upgrade::format::SHARDS; }
pin! { use segue::upgrade::format::SNAPSHOTS as _; }
pin! { const _: u32 = segue::upgrade::format::SNAPSHOTS; }
pin! { use segue::upgrade::format::TERMS as _; }
pin! { const _: u32 = segue::upgrade::format::TERMS; }
pin! { use segue::upgrade::format::TOO_OLD_FOR_OPTIONS as _; }
pin! { const _: &str = segue::upgrade::format::TOO_OLD_FOR_OPTIONS; }
pin! { use segue::upgrade::format::TOO_OLD_FOR_TERMS as _; }
pin! { const _: &str = segue::upgrade::format::TOO_OLD_FOR_TERMS; }
pin! { use segue::upgrade::format::own_version as _; }
pin! { fn f() -> std::string::String { segue::upgrade::format::own_version() } }
pin! { use segue::upgrade::format::split_version as _; }
pin! { fn f(a0: &str) -> (&str, u32) { segue::upgrade::format::split_version(a0) } }
pin! { use segue::upgrade::options as _; }
pin! { use segue::upgrade::options::Options as _; }
pin! { fn f(x: &segue::upgrade::options::Options) { if let segue::upgrade::options::Options { steps_follow_progress: a0, gates_follow_progress: a1, return_to: a2, empty_masters: a3, sources: a4, absences_ms: a5, returning: a6, turned_after: a7 } = x { is!(a0, bool); is!(a1, bool); is!(a2, std::collections::BTreeSet<segue_core::PeerName>); is!(a3, std::collections::BTreeSet<segue_core::PeerName>); is!(a4, std::collections::BTreeMap<segue_core::PeerName, segue_core::PeerName>); is!(a5, std::collections::BTreeMap<segue_core::PeerName, u64>); is!(a6, std::option::Option<segue::upgrade::options::Returning>); is!(a7, u64); } } }
pin! { fn f(x: segue::upgrade::options::Options) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::options::Options) -> impl serde::de::Deserialize<'de> where segue::upgrade::options::Options: std::default::Default { x } }
pin! { use segue::upgrade::options::Returning as _; }
pin! { fn f(x: &segue::upgrade::options::Returning) { if let segue::upgrade::options::Returning { .. } = x { } } }
pin! { fn f(x: segue::upgrade::options::Returning) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::options::Returning) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::order as _; }
pin! { use segue::upgrade::order::batches as _; }
pin! { fn f(a0: &segue::upgrade::topology::Topology, a1: &segue::api::strategy::UpgradeStrategy) -> std::vec::Vec<std::vec::Vec<segue_core::PeerName>> { segue::upgrade::order::batches(a0, a1) } }
pin! { use segue::upgrade::outage as _; }
pin! { use segue::upgrade::outage::Outage as _; }
pin! { fn f(x: &segue::upgrade::outage::Outage) { if let segue::upgrade::outage::Outage { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::outage::Outage) -> std::time::Duration { <segue::upgrade::outage::Outage>::length(a0) } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::outage::Outage, a1: &segue::upgrade::roles::View, a2: std::time::Duration) -> std::option::Option<std::time::Duration> { <segue::upgrade::outage::Outage>::observe(a0, a1, a2) } }
pin! { fn f(x: segue::upgrade::outage::Outage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::upgrade::plan as _; }
pin! { use segue::upgrade::plan::Command as _; }
pin! { fn f(x: &segue::upgrade::plan::Command) { if let segue::upgrade::plan::Command::Pause = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Command) { if let segue::upgrade::plan::Command::Resume = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Command) { if let segue::upgrade::plan::Command::Abort = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Command) { if let segue::upgrade::plan::Command::Rollback { accept_losses: a0 } = x { is!(a0, bool); } } }
pin! { fn f(x: &segue::upgrade::plan::Command) { if let segue::upgrade::plan::Command::Finalize = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Command) { match *x { segue::upgrade::plan::Command::Pause { .. } => {} segue::upgrade::plan::Command::Resume { .. } => {} segue::upgrade::plan::Command::Abort { .. } => {} segue::upgrade::plan::Command::Rollback { .. } => {} segue::upgrade::plan::Command::Finalize { .. } => {} } } }
pin! { fn f() { is!(&<segue::upgrade::plan::Command>::LABELS, [&'static str; 6]); } }
pin! { const fn f<'this>(a0: &'this segue::upgrade::plan::Command) -> &'static str { <segue::upgrade::plan::Command>::label(a0) } }
pin! { fn f(x: segue::upgrade::plan::Command) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::plan::Command) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::plan::Event as _; }
pin! { fn f(x: &segue::upgrade::plan::Event) { if let segue::upgrade::plan::Event::Ended(a0, a1) = x { is!(a0, segue::upgrade::steps::ActionId); is!(a1, segue::upgrade::steps::Outcome); } } }
pin! { fn f(x: &segue::upgrade::plan::Event) { if let segue::upgrade::plan::Event::Seen(a0) = x { is!(a0, segue::upgrade::topology::Topology); } } }
pin! { fn f(x: &segue::upgrade::plan::Event) { if let segue::upgrade::plan::Event::Tick = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Event) { match *x { segue::upgrade::plan::Event::Ended { .. } => {} segue::upgrade::plan::Event::Seen { .. } => {} segue::upgrade::plan::Event::Tick { .. } => {} } } }
pin! { fn f(x: segue::upgrade::plan::Event) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::plan::Event) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::plan::Rejected as _; }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::Touched = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::Over(a0) = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NotUpgraded(a0) = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::Finalizing = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::Losses(a0) = x { is!(a0, u64); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::RollbackLosses { losses: a0, rollback_only: a1 } = x { is!(a0, u64); is!(a1, u64); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NotPaused = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NoReturn { master: a0, from: a1, to: a2 } = x { is!(a0, segue_core::PeerName); is!(a1, segue_core::Release); is!(a2, segue_core::Release); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::Starting { master: a0, from: a1, to: a2 } = x { is!(a0, segue_core::PeerName); is!(a1, segue_core::Release); is!(a2, segue_core::Release); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NoRestart = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NoMaster = x { } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NoSecondary(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NoShardMaster(a0) = x { is!(a0, u32); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { if let segue::upgrade::plan::Rejected::NoReplica { shard: a0, master: a1 } = x { is!(a0, u32); is!(a1, segue_core::PeerName); } } }
pin! { fn f(x: &segue::upgrade::plan::Rejected) { match *x { segue::upgrade::plan::Rejected::Touched { .. } => {} segue::upgrade::plan::Rejected::Over { .. } => {} segue::upgrade::plan::Rejected::NotUpgraded { .. } => {} segue::upgrade::plan::Rejected::Finalizing { .. } => {} segue::upgrade::plan::Rejected::Losses { .. } => {} segue::upgrade::plan::Rejected::RollbackLosses { .. } => {} segue::upgrade::plan::Rejected::NotPaused { .. } => {} segue::upgrade::plan::Rejected::NoReturn { .. } => {} segue::upgrade::plan::Rejected::Starting { .. } => {} segue::upgrade::plan::Rejected::NoRestart { .. } => {} segue::upgrade::plan::Rejected::NoMaster { .. } => {} segue::upgrade::plan::Rejected::NoSecondary { .. } => {} segue::upgrade::plan::Rejected::NoShardMaster { .. } => {} segue::upgrade::plan::Rejected::NoReplica { .. } => {} } } }
pin! { fn f(x: segue::upgrade::plan::Rejected) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { fn f(x: segue::upgrade::request::RequestError) -> impl std::convert::From<segue::upgrade::plan::Rejected> { x } }
pin! { use segue::upgrade::plan::step_labels as _; }
pin! { fn f(a0: segue::upgrade::steps::Generation) -> impl std::iter::Iterator<Item = &'static str> { segue::upgrade::plan::step_labels(a0) } }
pin! { use segue::upgrade::report as _; }
pin! { use segue::upgrade::report::events as _; }
pin! { fn f(a0: std::option::Option<&segue::upgrade::transaction::Transaction>, a1: &segue::upgrade::transaction::Transaction, a2: segue::upgrade::steps::Timestamp) -> std::vec::Vec<segue::api::report::Event> { segue::upgrade::report::events(a0, a1, a2) } }
pin! { use segue::upgrade::report::report as _; }
pin! { fn f(a0: &segue::upgrade::state::State, a1: &std::collections::BTreeMap<segue_core::PeerName, segue::api::report::Tally>) -> std::option::Option<segue::api::report::Report> { segue::upgrade::report::report(a0, a1) } }
pin! { use segue::upgrade::request as _; }
pin! { use segue::upgrade::request::FinalizeOverride as _; }
pin! { fn f(x: &segue::upgrade::request::FinalizeOverride) { if let segue::upgrade::request::FinalizeOverride::Manual = x { } } }
pin! { fn f(x: &segue::upgrade::request::FinalizeOverride) { if let segue::upgrade::request::FinalizeOverride::AfterMs(a0) = x { is!(a0, u64); } } }
pin! { fn f(x: &segue::upgrade::request::FinalizeOverride) { match *x { segue::upgrade::request::FinalizeOverride::Manual { .. } => {} segue::upgrade::request::FinalizeOverride::AfterMs { .. } => {} } } }
pin! { fn f(x: segue::upgrade::request::FinalizeOverride) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::request::FinalizeOverride) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::request::RequestError as _; }
pin! { fn f(x: &segue::upgrade::request::RequestError) { if let segue::upgrade::request::RequestError::NoRelease(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::request::RequestError) { if let segue::upgrade::request::RequestError::ManyReleases(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::request::RequestError) { if let segue::upgrade::request::RequestError::NoneKnown = x { } } }
pin! { fn f(x: &segue::upgrade::request::RequestError) { if let segue::upgrade::request::RequestError::Already(a0) = x { is!(a0, segue_core::Release); } } }
pin! { fn f(x: &segue::upgrade::request::RequestError) { if let segue::upgrade::request::RequestError::Rule(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::request::RequestError) { if let segue::upgrade::request::RequestError::Runs(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::request::RequestError) { if let segue::upgrade::request::RequestError::Rejected(a0) = x { is!(a0, segue::upgrade::plan::Rejected); } } }
pin! { fn f(x: &segue::upgrade::request::RequestError) { match *x { segue::upgrade::request::RequestError::NoRelease { .. } => {} segue::upgrade::request::RequestError::ManyReleases { .. } => {} segue::upgrade::request::RequestError::NoneKnown { .. } => {} segue::upgrade::request::RequestError::Already { .. } => {} segue::upgrade::request::RequestError::Rule { .. } => {} segue::upgrade::request::RequestError::Runs { .. } => {} segue::upgrade::request::RequestError::Rejected { .. } => {} } } }
pin! { fn f(x: segue::upgrade::request::RequestError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display + std::convert::From<segue::upgrade::plan::Rejected> { x } }
pin! { use segue::upgrade::request::StrategyOverride as _; }
pin! { fn f(x: &segue::upgrade::request::StrategyOverride) { if let segue::upgrade::request::StrategyOverride { order: a0, first: a1, batch: a2, canary: a3, canary_soak_ms: a4, hold_before_master: a5, soak_ms: a6, finalize: a7, on_failure: a8, attempts_max: a9, step_time_max_ms: a10, gate_time_max_ms: a11, return_master: a12 } = x { is!(a0, std::option::Option<segue::api::strategy::Order>); is!(a1, std::option::Option<std::vec::Vec<segue_core::PeerName>>); is!(a2, std::option::Option<usize>); is!(a3, std::option::Option<usize>); is!(a4, std::option::Option<u64>); is!(a5, std::option::Option<bool>); is!(a6, std::option::Option<u64>); is!(a7, std::option::Option<segue::upgrade::request::FinalizeOverride>); is!(a8, std::option::Option<segue::api::strategy::OnFailure>); is!(a9, std::option::Option<u32>); is!(a10, std::option::Option<u64>); is!(a11, std::option::Option<u64>); is!(a12, std::option::Option<bool>); } } }
pin! { fn f(x: segue::upgrade::request::StrategyOverride) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::request::StrategyOverride) -> impl serde::de::Deserialize<'de> where segue::upgrade::request::StrategyOverride: std::default::Default { x } }
pin! { use segue::upgrade::request::UpgradeRequest as _; }
pin! { fn f(x: &segue::upgrade::request::UpgradeRequest) { if let segue::upgrade::request::UpgradeRequest { to: a0, from: a1, who: a2, force: a3, rules: a4 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, bool); is!(a4, segue::upgrade::request::StrategyOverride); } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::request::UpgradeRequest, a1: &segue::upgrade::state::State, a2: segue::api::strategy::UpgradeStrategy, a3: segue::upgrade::topology::Topology) -> std::result::Result<segue::upgrade::request::ValidatedRequest, segue::upgrade::request::RequestError> { <segue::upgrade::request::UpgradeRequest>::fit(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::request::UpgradeRequest, a1: &segue::upgrade::state::State, a2: segue::api::strategy::UpgradeStrategy, a3: segue::upgrade::topology::Topology) -> std::result::Result<segue::upgrade::request::ValidatedRequest, segue::upgrade::request::RequestError> { <segue::upgrade::request::UpgradeRequest>::validate(a0, a1, a2, a3) } }
pin! { fn f(x: segue::upgrade::request::UpgradeRequest) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::request::UpgradeRequest) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::request::ValidatedRequest as _; }
pin! { fn f(x: &segue::upgrade::request::ValidatedRequest) { if let segue::upgrade::request::ValidatedRequest { from: a0, to: a1, strategy: a2, topology: a3 } = x { is!(a0, segue_core::Release); is!(a1, segue_core::Release); is!(a2, segue::api::strategy::UpgradeStrategy); is!(a3, segue::upgrade::topology::Topology); } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::request::ValidatedRequest, a1: segue::upgrade::steps::Timestamp) -> std::result::Result<segue::upgrade::transaction::Transaction, segue::upgrade::request::RequestError> { <segue::upgrade::request::ValidatedRequest>::begin(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::request::ValidatedRequest, a1: std::option::Option<std::boxed::Box<segue::upgrade::options::Options>>, a2: segue::upgrade::steps::Timestamp) -> std::result::Result<segue::upgrade::transaction::Transaction, segue::upgrade::request::RequestError> { <segue::upgrade::request::ValidatedRequest>::begin_with(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::request::ValidatedRequest, a1: &segue::upgrade::state::State, a2: std::option::Option<std::boxed::Box<segue::upgrade::options::Options>>, a3: segue::upgrade::steps::Timestamp) -> std::result::Result<segue::upgrade::transaction::Transaction, segue::upgrade::request::RequestError> { <segue::upgrade::request::ValidatedRequest>::begin_in(a0, a1, a2, a3) } }
pin! { fn f(a0: segue::upgrade::request::ValidatedRequest, a1: std::string::String, a2: segue::upgrade::steps::Timestamp) -> segue::upgrade::state::Entry { <segue::upgrade::request::ValidatedRequest>::entry(a0, a1, a2) } }
pin! { fn f(x: segue::upgrade::request::ValidatedRequest) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::upgrade::roles as _; }
pin! { use segue::upgrade::roles::Action as _; }
pin! { fn f(x: &segue::upgrade::roles::Action) { if let segue::upgrade::roles::Action::Follow(a0) = x { is!(a0, segue_core::PeerName); } } }
pin! { fn f(x: &segue::upgrade::roles::Action) { if let segue::upgrade::roles::Action::Appoint(a0) = x { is!(a0, segue_core::PeerName); } } }
pin! { fn f(x: &segue::upgrade::roles::Action) { if let segue::upgrade::roles::Action::Promote(a0) = x { is!(a0, segue_core::PeerName); } } }
pin! { fn f(x: &segue::upgrade::roles::Action) { match *x { segue::upgrade::roles::Action::Follow { .. } => {} segue::upgrade::roles::Action::Appoint { .. } => {} segue::upgrade::roles::Action::Promote { .. } => {} } } }
pin! { fn f(x: segue::upgrade::roles::Action) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::upgrade::roles::Manager as _; }
pin! { fn f(x: &segue::upgrade::roles::Manager) { if let segue::upgrade::roles::Manager { master: a0, epoch: a1, is_busy: a2 } = x { is!(a0, std::option::Option<segue_core::PeerName>); is!(a1, u64); is!(a2, bool); } } }
pin! { fn f(x: segue::upgrade::roles::Manager) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::upgrade::roles::Memory as _; }
pin! { fn f(x: &segue::upgrade::roles::Memory) { if let segue::upgrade::roles::Memory { .. } = x { } } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::roles::Memory, a1: segue_upgrade::roles::Restarts) { <segue::upgrade::roles::Memory>::set_restarts(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::roles::Memory, a1: std::time::Duration) -> std::time::Duration { <segue::upgrade::roles::Memory>::lasted(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::roles::Memory, a1: std::time::Duration) -> bool { <segue::upgrade::roles::Memory>::is_in_aftercare(a0, a1) } }
pin! { fn f(x: segue::upgrade::roles::Memory) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::upgrade::roles::Server as _; }
pin! { fn f(x: &segue::upgrade::roles::Server) { if let segue::upgrade::roles::Server { is_master: a0, is_parked: a1, is_linked: a2, is_loading: a3, follows: a4, history: a5, offset: a6, branch_offset: a7, run: a8 } = x { is!(a0, bool); is!(a1, bool); is!(a2, bool); is!(a3, bool); is!(a4, std::option::Option<segue_core::PeerName>); is!(a5, std::string::String); is!(a6, u64); is!(a7, std::option::Option<u64>); is!(a8, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::upgrade::roles::Server) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default { x } }
pin! { use segue::upgrade::roles::Situation as _; }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Steady = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Unclear = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Switching = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Abandoned = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Unfinished = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Misdirected = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::TwoMasters = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Replaced = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::ManagerDecided = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::ManagerBusy = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::ManagerBehind = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::MasterSilent = x { } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::NoMaster(a0) = x { is!(a0, std::option::Option<segue_core::PeerName>); } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { if let segue::upgrade::roles::Situation::Ring(a0) = x { is!(a0, std::option::Option<segue_core::PeerName>); } } }
pin! { fn f(x: &segue::upgrade::roles::Situation) { match *x { segue::upgrade::roles::Situation::Steady { .. } => {} segue::upgrade::roles::Situation::Unclear { .. } => {} segue::upgrade::roles::Situation::Switching { .. } => {} segue::upgrade::roles::Situation::Abandoned { .. } => {} segue::upgrade::roles::Situation::Unfinished { .. } => {} segue::upgrade::roles::Situation::Misdirected { .. } => {} segue::upgrade::roles::Situation::TwoMasters { .. } => {} segue::upgrade::roles::Situation::Replaced { .. } => {} segue::upgrade::roles::Situation::ManagerDecided { .. } => {} segue::upgrade::roles::Situation::ManagerBusy { .. } => {} segue::upgrade::roles::Situation::ManagerBehind { .. } => {} segue::upgrade::roles::Situation::MasterSilent { .. } => {} segue::upgrade::roles::Situation::NoMaster { .. } => {} segue::upgrade::roles::Situation::Ring { .. } => {} } } }
pin! { fn f(x: segue::upgrade::roles::Situation) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::upgrade::roles::TIMERS as _; }
pin! { const _: segue::upgrade::roles::Timers = segue::upgrade::roles::TIMERS; }
pin! { use segue::upgrade::roles::Timers as _; }
pin! { fn f(x: &segue::upgrade::roles::Timers) { if let segue::upgrade::roles::Timers { poll: a0, probe: a1, lease: a2, takeover: a3, grace: a4, adoption: a5, aftercare: a6 } = x { is!(a0, std::time::Duration); is!(a1, std::time::Duration); is!(a2, std::time::Duration); is!(a3, std::time::Duration); is!(a4, std::time::Duration); is!(a5, std::time::Duration); is!(a6, std::time::Duration); } } }
pin! { fn f(x: segue::upgrade::roles::Timers) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue::upgrade::roles::View as _; }
pin! { fn f(x: &segue::upgrade::roles::View) { if let segue::upgrade::roles::View { node: a0, transaction: a1, servers: a2, is_complete: a3, manager: a4, is_fenced: a5, is_routed: a6, possible_successor: a7, pause_time_max: a8, at: a9 } = x { is!(a0, segue_core::PeerName); is!(a1, segue::upgrade::transaction::Transaction); is!(a2, std::collections::BTreeMap<segue_core::PeerName, std::option::Option<segue::upgrade::roles::Server>>); is!(a3, bool); is!(a4, std::option::Option<segue::upgrade::roles::Manager>); is!(a5, bool); is!(a6, bool); is!(a7, std::option::Option<segue_core::PeerName>); is!(a8, std::time::Duration); is!(a9, std::time::Duration); } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::roles::View) -> bool { <segue::upgrade::roles::View>::is_involved(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::roles::View, a1: &segue_core::PeerName) -> std::option::Option<&'this segue::upgrade::roles::Server> { <segue::upgrade::roles::View>::server(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::roles::View) -> impl std::iter::Iterator<Item = &'this segue_core::PeerName> { <segue::upgrade::roles::View>::masters(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::roles::View) -> impl std::iter::Iterator<Item = &'this segue_core::PeerName> { <segue::upgrade::roles::View>::serving(a0) } }
pin! { fn f(x: segue::upgrade::roles::View) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue::upgrade::roles::decide as _; }
pin! { fn f(a0: &segue::upgrade::roles::View, a1: &mut segue::upgrade::roles::Memory, a2: std::time::Duration) -> (segue::upgrade::roles::Situation, std::option::Option<segue::upgrade::roles::Action>) { segue::upgrade::roles::decide(a0, a1, a2) } }
pin! { use segue::upgrade::roles::is_undisputed as _; }
pin! { fn f(a0: &segue::upgrade::roles::View, a1: &segue_core::PeerName) -> bool { segue::upgrade::roles::is_undisputed(a0, a1) } }
pin! { use segue::upgrade::roles::still_holds as _; }
pin! { fn f(a0: &segue::upgrade::roles::View, a1: &segue::upgrade::roles::Memory, a2: &segue::upgrade::roles::Action) -> bool { segue::upgrade::roles::still_holds(a0, a1, a2) } }
pin! { use segue::upgrade::state as _; }
pin! { use segue::upgrade::state::Answer as _; }
pin! { fn f(x: Is<segue::upgrade::state::Answer>) -> Is<segue::upgrade::state::EntryResponse> { x } }
pin! { use segue::upgrade::state::CHANGES_MAX as _; }
pin! { const _: usize = segue::upgrade::state::CHANGES_MAX; }
pin! { use segue::upgrade::state::COMMANDS_KEPT_MAX as _; }
pin! { const _: usize = segue::upgrade::state::COMMANDS_KEPT_MAX; }
pin! { use segue::upgrade::state::Ended as _; }
pin! { fn f(x: Is<segue::upgrade::state::Ended>) -> Is<segue::upgrade::state::PastTransaction> { x } }
pin! { use segue::upgrade::state::Entry as _; }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Register(a0) = x { is!(a0, segue::upgrade::state::NodeRecord); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Start { at: a0, who: a1, from: a2, to: a3, strategy: a4, topology: a5 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, std::string::String); is!(a2, segue_core::Release); is!(a3, segue_core::Release); is!(a4, segue::api::strategy::UpgradeStrategy); is!(a5, segue::upgrade::topology::Topology); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Seen { at: a0, topology: a1 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::topology::Topology); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Tick { at: a0 } = x { is!(a0, segue::upgrade::steps::Timestamp); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Claim { at: a0, id: a1 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::steps::ActionId); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Ended { at: a0, id: a1, outcome: a2, output: a3 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::steps::ActionId); is!(a2, segue::upgrade::steps::Outcome); is!(a3, std::vec::Vec<std::string::String>); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Command { at: a0, who: a1, command: a2 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, std::string::String); is!(a2, segue::upgrade::plan::Command); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::RaiseFormat { at: a0, format: a1, members: a2 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, u32); is!(a2, std::collections::BTreeSet<segue_core::PeerName>); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Observe { at: a0, changes: a1 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::topology::TopologyChanges); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Paused { at: a0, pause_ms: a1 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, u64); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Saved { at: a0, snapshot: a1 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::transaction::SavedSnapshot); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Translate { at: a0, who: a1, change: a2 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, std::string::String); is!(a2, segue::api::TranslationChange); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::EndTranslation { begun_at_unix_s: a0 } = x { is!(a0, u64); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Obstructed { at: a0, id: a1, outcome: a2, output: a3, code: a4 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::steps::ActionId); is!(a2, segue::upgrade::steps::Outcome); is!(a3, std::vec::Vec<std::string::String>); is!(a4, segue::api::code::Code); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Role { at: a0, transaction: a1, term: a2, change: a3 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, u64); is!(a2, u64); is!(a3, segue::upgrade::authority::RoleChange); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::StartWith { start: a0, options: a1 } = x { is!(a0, std::boxed::Box<segue::upgrade::state::Entry>); is!(a1, std::boxed::Box<segue::upgrade::options::Options>); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::Progressed { at: a0, id: a1, text: a2 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, segue::upgrade::steps::ActionId); is!(a2, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { if let segue::upgrade::state::Entry::RequireFormat { at: a0, format: a1, members: a2 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, u32); is!(a2, std::collections::BTreeSet<segue_core::PeerName>); } } }
pin! { fn f(x: &segue::upgrade::state::Entry) { match *x { segue::upgrade::state::Entry::Register { .. } => {} segue::upgrade::state::Entry::Start { .. } => {} segue::upgrade::state::Entry::Seen { .. } => {} segue::upgrade::state::Entry::Tick { .. } => {} segue::upgrade::state::Entry::Claim { .. } => {} segue::upgrade::state::Entry::Ended { .. } => {} segue::upgrade::state::Entry::Command { .. } => {} segue::upgrade::state::Entry::RaiseFormat { .. } => {} segue::upgrade::state::Entry::Observe { .. } => {} segue::upgrade::state::Entry::Paused { .. } => {} segue::upgrade::state::Entry::Saved { .. } => {} segue::upgrade::state::Entry::Translate { .. } => {} segue::upgrade::state::Entry::EndTranslation { .. } => {} segue::upgrade::state::Entry::Obstructed { .. } => {} segue::upgrade::state::Entry::Role { .. } => {} segue::upgrade::state::Entry::StartWith { .. } => {} segue::upgrade::state::Entry::Progressed { .. } => {} segue::upgrade::state::Entry::RequireFormat { .. } => {} } } }
pin! { fn f(x: segue::upgrade::state::Entry) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::state::Entry) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::state::EntryResponse as _; }
pin! { fn f(x: &segue::upgrade::state::EntryResponse) { if let segue::upgrade::state::EntryResponse::Done = x { } } }
pin! { fn f(x: &segue::upgrade::state::EntryResponse) { if let segue::upgrade::state::EntryResponse::Stale = x { } } }
pin! { fn f(x: &segue::upgrade::state::EntryResponse) { if let segue::upgrade::state::EntryResponse::Rejected(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::state::EntryResponse) { match *x { segue::upgrade::state::EntryResponse::Done { .. } => {} segue::upgrade::state::EntryResponse::Stale { .. } => {} segue::upgrade::state::EntryResponse::Rejected { .. } => {} } } }
pin! { fn f(x: segue::upgrade::state::EntryResponse) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::state::EntryResponse) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::state::HISTORY_MAX as _; }
pin! { const _: usize = segue::upgrade::state::HISTORY_MAX; }
pin! { use segue::upgrade::state::JOURNAL_BYTES_MAX as _; }
pin! { const _: usize = segue::upgrade::state::JOURNAL_BYTES_MAX; }
pin! { use segue::upgrade::state::JOURNAL_LINES_MAX as _; }
pin! { const _: usize = segue::upgrade::state::JOURNAL_LINES_MAX; }
pin! { use segue::upgrade::state::JOURNAL_LINE_BYTES_MAX as _; }
pin! { const _: usize = segue::upgrade::state::JOURNAL_LINE_BYTES_MAX; }
pin! { use segue::upgrade::state::JournalEntry as _; }
pin! { fn f(x: &segue::upgrade::state::JournalEntry) { if let segue::upgrade::state::JournalEntry { at: a0, transaction: a1, node: a2, action: a3, text: a4 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, u64); is!(a2, std::option::Option<segue_core::PeerName>); is!(a3, std::option::Option<segue::upgrade::steps::ActionId>); is!(a4, std::string::String); } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::state::JournalEntry) -> std::option::Option<(&'this str, &'this str)> { <segue::upgrade::state::JournalEntry>::command(a0) } }
pin! { fn f(x: segue::upgrade::state::JournalEntry) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::state::JournalEntry) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::state::Line as _; }
pin! { fn f(x: Is<segue::upgrade::state::Line>) -> Is<segue::upgrade::state::JournalEntry> { x } }
pin! { use segue::upgrade::state::NodeRecord as _; }
pin! { fn f(x: &segue::upgrade::state::NodeRecord) { if let segue::upgrade::state::NodeRecord { node: a0, store: a1, release: a2, master: a3, in_sync: a4, number: a5, sidecar: a6 } = x { is!(a0, segue_core::PeerName); is!(a1, std::option::Option<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, std::option::Option<bool>); is!(a4, bool); is!(a5, std::option::Option<u32>); is!(a6, std::string::String); } } }
pin! { fn f(x: segue::upgrade::state::NodeRecord) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::state::NodeRecord) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::state::PastTransaction as _; }
pin! { fn f(x: &segue::upgrade::state::PastTransaction) { if let segue::upgrade::state::PastTransaction { id: a0, from: a1, to: a2, phase: a3, at: a4 } = x { is!(a0, u64); is!(a1, segue_core::Release); is!(a2, segue_core::Release); is!(a3, segue::upgrade::transaction::Phase); is!(a4, segue::upgrade::steps::Timestamp); } } }
pin! { fn f(x: segue::upgrade::state::PastTransaction) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::state::PastTransaction) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::state::Registered as _; }
pin! { fn f(x: Is<segue::upgrade::state::Registered>) -> Is<segue::upgrade::state::NodeRecord> { x } }
pin! { use segue::upgrade::state::STEPS_MAX as _; }
pin! { const _: usize = segue::upgrade::state::STEPS_MAX; }
pin! { use segue::upgrade::state::State as _; }
pin! { fn f(x: &segue::upgrade::state::State) { if let segue::upgrade::state::State { format: a0, nodes: a1, transaction: a2, history: a3, journal: a4, steps: a5, translations: a6, claimed: a7, .. } = x { is!(a0, u32); is!(a1, std::collections::BTreeMap<segue_core::PeerName, segue::upgrade::state::NodeRecord>); is!(a2, std::option::Option<segue::upgrade::transaction::Transaction>); is!(a3, std::collections::VecDeque<segue::upgrade::state::PastTransaction>); is!(a4, std::collections::VecDeque<segue::upgrade::state::JournalEntry>); is!(a5, std::collections::VecDeque<segue::upgrade::state::StepTiming>); is!(a6, std::collections::VecDeque<segue::api::TranslationAuditEntry>); is!(a7, std::collections::BTreeMap<segue_core::PeerName, segue::upgrade::steps::ActionId>); } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::state::State, a1: &segue_core::PeerName) -> std::option::Option<&'this segue_core::Release> { <segue::upgrade::state::State>::spoken(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::state::State) -> std::option::Option<&'this segue_core::PeerName> { <segue::upgrade::state::State>::deposed_master(a0) } }
pin! { fn f<__S>(a0: &segue::upgrade::state::State, a1: __S) -> std::result::Result<__S::Ok, __S::Error> where __S: serde::Serializer { <segue::upgrade::state::State>::serialize::<__S>(a0, a1) } }
pin! { fn f<'de, __D>(a0: __D) -> std::result::Result<segue::upgrade::state::State, __D::Error> where __D: serde::de::Deserializer<'de> { <segue::upgrade::state::State>::deserialize::<__D>(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::state::State) -> std::option::Option<&'this segue::upgrade::transaction::Transaction> { <segue::upgrade::state::State>::running(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::state::State, a1: &segue_core::PeerName) -> std::option::Option<&'this segue_core::Release> { <segue::upgrade::state::State>::pinned_release(a0, a1) } }
pin! { fn f<'a, 'this>(a0: &'this segue::upgrade::state::State, a1: u32, a2: &'a std::collections::BTreeSet<segue_core::PeerName>) -> std::option::Option<&'a segue_core::PeerName> { <segue::upgrade::state::State>::too_old_for(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::state::State, a1: &std::collections::BTreeSet<segue_core::PeerName>) -> u32 { <segue::upgrade::state::State>::common_format(a0, a1) } }
pin! { fn f(x: segue::upgrade::state::State) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + serde::Serialize + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + segue::consensus::StateMachine<Entry = segue::upgrade::state::Entry, Response = segue::upgrade::state::EntryResponse> + std::default::Default { x } }
pin! { fn f<'de>(x: segue::upgrade::state::State) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::state::Step as _; }
pin! { fn f(x: Is<segue::upgrade::state::Step>) -> Is<segue::upgrade::state::StepTiming> { x } }
pin! { use segue::upgrade::state::StepTiming as _; }
pin! { fn f(x: &segue::upgrade::state::StepTiming) { if let segue::upgrade::state::StepTiming { number: a0, transaction: a1, node: a2, label: a3, took_ms: a4 } = x { is!(a0, u64); is!(a1, u64); is!(a2, segue_core::PeerName); is!(a3, std::string::String); is!(a4, u64); } } }
pin! { fn f(x: segue::upgrade::state::StepTiming) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::state::StepTiming) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::status as _; }
pin! { use segue::upgrade::status::operator_commands as _; }
pin! { fn f(a0: &segue::upgrade::state::State) -> impl std::iter::Iterator<Item = (u64, &str, &str)> { segue::upgrade::status::operator_commands(a0) } }
pin! { use segue::upgrade::status::plan as _; }
pin! { fn f(a0: &segue::upgrade::transaction::Transaction, a1: &segue::upgrade::state::State) -> segue::api::upgrade::PlanStatus { segue::upgrade::status::plan(a0, a1) } }
pin! { use segue::upgrade::status::status as _; }
pin! { fn f(a0: &segue_core::PeerName, a1: &segue::upgrade::state::State, a2: &segue::consensus::ConsensusStatus, a3: segue::upgrade::steps::Timestamp) -> segue::api::upgrade::UpgradeStatus { segue::upgrade::status::status(a0, a1, a2, a3) } }
pin! { use segue::upgrade::steps as _; }
pin! { use segue::upgrade::steps::Action as _; }
pin! { fn f(x: &segue::upgrade::steps::Action) { if let segue::upgrade::steps::Action { id: a0, node: a1, step: a2, generation: a3, new_master: a4, deadline: a5 } = x { is!(a0, segue::upgrade::steps::ActionId); is!(a1, segue_core::PeerName); is!(a2, segue::upgrade::steps::Step); is!(a3, std::option::Option<segue::upgrade::steps::Generation>); is!(a4, std::option::Option<segue_core::PeerName>); is!(a5, segue::upgrade::steps::Timestamp); } } }
pin! { fn f<'this>(a0: &'this segue::upgrade::steps::Action, a1: &segue_core::Release, a2: &segue_core::Release) -> std::string::String { <segue::upgrade::steps::Action>::describe(a0, a1, a2) } }
pin! { fn f(x: segue::upgrade::steps::Action) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::steps::Action) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::steps::ActionId as _; }
pin! { fn f(x: &segue::upgrade::steps::ActionId) { if let segue::upgrade::steps::ActionId { transaction: a0, step: a1, attempt: a2 } = x { is!(a0, u64); is!(a1, u64); is!(a2, u32); } } }
pin! { fn f(x: segue::upgrade::steps::ActionId) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::hash::Hash + serde::Serialize + std::fmt::Display { x } }
pin! { fn f<'de>(x: segue::upgrade::steps::ActionId) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::steps::Generation as _; }
pin! { fn f(x: &segue::upgrade::steps::Generation) { if let segue::upgrade::steps::Generation::Old = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Generation) { if let segue::upgrade::steps::Generation::New = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Generation) { match *x { segue::upgrade::steps::Generation::Old { .. } => {} segue::upgrade::steps::Generation::New { .. } => {} } } }
pin! { const fn f(a0: segue::upgrade::steps::Generation) -> &'static str { <segue::upgrade::steps::Generation>::label(a0) } }
pin! { fn f(x: segue::upgrade::steps::Generation) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::steps::Generation) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::steps::Outcome as _; }
pin! { fn f(x: &segue::upgrade::steps::Outcome) { if let segue::upgrade::steps::Outcome::Done = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Outcome) { if let segue::upgrade::steps::Outcome::NotYet(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::steps::Outcome) { if let segue::upgrade::steps::Outcome::Failed(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::steps::Outcome) { match *x { segue::upgrade::steps::Outcome::Done { .. } => {} segue::upgrade::steps::Outcome::NotYet { .. } => {} segue::upgrade::steps::Outcome::Failed { .. } => {} } } }
pin! { fn f(x: segue::upgrade::steps::Outcome) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::steps::Outcome) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::steps::Step as _; }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::Preflight = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::GateBefore = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::MoveMaster = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::Stop = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::SetAside = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::Install = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::Start = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::CatchUp = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::Notify = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::GateAfter = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { if let segue::upgrade::steps::Step::Finalize = x { } } }
pin! { fn f(x: &segue::upgrade::steps::Step) { match *x { segue::upgrade::steps::Step::Preflight { .. } => {} segue::upgrade::steps::Step::GateBefore { .. } => {} segue::upgrade::steps::Step::MoveMaster { .. } => {} segue::upgrade::steps::Step::Stop { .. } => {} segue::upgrade::steps::Step::SetAside { .. } => {} segue::upgrade::steps::Step::Install { .. } => {} segue::upgrade::steps::Step::Start { .. } => {} segue::upgrade::steps::Step::CatchUp { .. } => {} segue::upgrade::steps::Step::Notify { .. } => {} segue::upgrade::steps::Step::GateAfter { .. } => {} segue::upgrade::steps::Step::Finalize { .. } => {} } } }
pin! { const fn f(a0: segue::upgrade::steps::Generation) -> &'static [segue::upgrade::steps::Step] { <segue::upgrade::steps::Step>::sequence(a0) } }
pin! { const fn f(a0: segue::upgrade::steps::Step) -> bool { <segue::upgrade::steps::Step>::is_gate(a0) } }
pin! { const fn f(a0: segue::upgrade::steps::Step) -> &'static str { <segue::upgrade::steps::Step>::label(a0) } }
pin! { fn f(x: segue::upgrade::steps::Step) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue::upgrade::steps::StoredGate as _; }
pin! { fn f(x: Is<segue::upgrade::steps::StoredGate>) -> Is<segue::upgrade::action::Gate> { x } }
pin! { use segue::upgrade::steps::StoredStep as _; }
pin! { fn f(x: Is<segue::upgrade::steps::StoredStep>) -> Is<segue::upgrade::action::Do> { x } }
pin! { use segue::upgrade::steps::Timestamp as _; }
pin! { fn f(x: &segue::upgrade::steps::Timestamp) { if let segue::upgrade::steps::Timestamp(a0) = x { is!(a0, u64); } } }
pin! { fn f(a0: segue::upgrade::steps::Timestamp, a1: std::time::Duration) -> segue::upgrade::steps::Timestamp { <segue::upgrade::steps::Timestamp>::after(a0, a1) } }
pin! { fn f(x: segue::upgrade::steps::Timestamp) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::steps::Timestamp) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::strategy as _; }
pin! { use segue::upgrade::strategy::ATTEMPTS_MAX as _; }
pin! { const _: u32 = segue::upgrade::strategy::ATTEMPTS_MAX; }
pin! { use segue::upgrade::strategy::BATCH_MAX as _; }
pin! { const _: usize = segue::upgrade::strategy::BATCH_MAX; }
pin! { use segue::upgrade::strategy::Finalize as _; }
pin! { fn f(x: Is<segue::upgrade::strategy::Finalize>) -> Is<segue::api::strategy::Finalize> { x } }
pin! { use segue::upgrade::strategy::MasterRestart as _; }
pin! { fn f(x: Is<segue::upgrade::strategy::MasterRestart>) -> Is<segue::api::strategy::MasterRestart> { x } }
pin! { use segue::upgrade::strategy::OnFailure as _; }
pin! { fn f(x: Is<segue::upgrade::strategy::OnFailure>) -> Is<segue::api::strategy::OnFailure> { x } }
pin! { use segue::upgrade::strategy::Order as _; }
pin! { fn f(x: Is<segue::upgrade::strategy::Order>) -> Is<segue::api::strategy::Order> { x } }
pin! { use segue::upgrade::strategy::UpgradeStrategy as _; }
pin! { fn f(x: Is<segue::upgrade::strategy::UpgradeStrategy>) -> Is<segue::api::strategy::UpgradeStrategy> { x } }
pin! { use segue::upgrade::topology as _; }
pin! { use segue::upgrade::topology::NodeView as _; }
pin! { fn f(x: &segue::upgrade::topology::NodeView) { if let segue::upgrade::topology::NodeView { number: a0, role: a1, reachable: a2, in_sync: a3, offset: a4, shard: a5, hosts_manager: a6 } = x { is!(a0, u32); is!(a1, segue::upgrade::topology::Role); is!(a2, bool); is!(a3, bool); is!(a4, u64); is!(a5, std::option::Option<u32>); is!(a6, bool); } } }
pin! { fn f(x: segue::upgrade::topology::NodeView) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::topology::NodeView) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::topology::Role as _; }
pin! { fn f(x: &segue::upgrade::topology::Role) { if let segue::upgrade::topology::Role::Master = x { } } }
pin! { fn f(x: &segue::upgrade::topology::Role) { if let segue::upgrade::topology::Role::Secondary = x { } } }
pin! { fn f(x: &segue::upgrade::topology::Role) { match *x { segue::upgrade::topology::Role::Master { .. } => {} segue::upgrade::topology::Role::Secondary { .. } => {} } } }
pin! { fn f(x: segue::upgrade::topology::Role) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::topology::Role) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::topology::SMALL_NODES_MAX as _; }
pin! { const _: usize = segue::upgrade::topology::SMALL_NODES_MAX; }
pin! { use segue::upgrade::topology::Topology as _; }
pin! { fn f(x: &segue::upgrade::topology::Topology) { if let segue::upgrade::topology::Topology { members: a0, losses: a1, rollback_only: a2, seen_at: a3, master_moves: a4 } = x { is!(a0, std::collections::BTreeMap<segue_core::PeerName, segue::upgrade::topology::NodeView>); is!(a1, std::collections::BTreeMap<segue_core::PeerName, u64>); is!(a2, std::collections::BTreeMap<segue_core::PeerName, u64>); is!(a3, segue::upgrade::steps::Timestamp); is!(a4, u64); } } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::topology::Topology, a1: &segue::upgrade::topology::Topology) { <segue::upgrade::topology::Topology>::count_losses_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology) -> std::option::Option<&'this segue_core::PeerName> { <segue::upgrade::topology::Topology>::master(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology) -> std::collections::BTreeMap<std::option::Option<u32>, std::option::Option<&'this segue_core::PeerName>> { <segue::upgrade::topology::Topology>::masters(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology) -> std::collections::BTreeMap<std::option::Option<u32>, std::vec::Vec<segue_core::PeerName>> { <segue::upgrade::topology::Topology>::shards(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: &segue_core::PeerName) -> std::option::Option<&'this segue_core::PeerName> { <segue::upgrade::topology::Topology>::master_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: &segue_core::PeerName) -> std::option::Option<u32> { <segue::upgrade::topology::Topology>::shard_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: &segue_core::PeerName) -> bool { <segue::upgrade::topology::Topology>::hosts_manager(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology) -> bool { <segue::upgrade::topology::Topology>::has_shards(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology) -> bool { <segue::upgrade::topology::Topology>::is_large(a0) } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::topology::Topology) { <segue::upgrade::topology::Topology>::level_offsets(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology) -> u64 { <segue::upgrade::topology::Topology>::losses_total(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology) -> impl std::iter::Iterator<Item = (&'this segue_core::PeerName, u64)> { <segue::upgrade::topology::Topology>::forward_losses(a0) } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::topology::Topology, a1: &segue::upgrade::topology::Topology) { <segue::upgrade::topology::Topology>::merge_losses(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: &segue::upgrade::topology::Topology) -> segue::upgrade::topology::TopologyChanges { <segue::upgrade::topology::Topology>::changes_since(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: segue::upgrade::topology::TopologyChanges, a2: segue::upgrade::steps::Timestamp) -> segue::upgrade::topology::Topology { <segue::upgrade::topology::Topology>::with(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::topology::Topology, a1: &segue_core::PeerName) { <segue::upgrade::topology::Topology>::set_master(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::topology::Topology, a1: &[segue_core::PeerName], a2: &segue_core::PeerName) { <segue::upgrade::topology::Topology>::set_master_among(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: &segue_core::PeerName) -> bool { <segue::upgrade::topology::Topology>::is_master(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: &segue_core::PeerName) -> bool { <segue::upgrade::topology::Topology>::answers(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::topology::Topology, a1: &[segue_core::PeerName], a2: impl std::ops::Fn(&segue_core::PeerName) -> bool, a3: impl std::ops::Fn(&segue_core::PeerName) -> bool) -> std::option::Option<&'this segue_core::PeerName> { <segue::upgrade::topology::Topology>::elect(a0, a1, a2, a3) } }
pin! { fn f(x: segue::upgrade::topology::Topology) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::topology::Topology) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::topology::TopologyChanges as _; }
pin! { fn f(x: &segue::upgrade::topology::TopologyChanges) { if let segue::upgrade::topology::TopologyChanges { members: a0, losses: a1, rollback_only: a2, master_moves: a3 } = x { is!(a0, std::collections::BTreeMap<segue_core::PeerName, segue::upgrade::topology::NodeView>); is!(a1, std::collections::BTreeMap<segue_core::PeerName, u64>); is!(a2, std::collections::BTreeMap<segue_core::PeerName, u64>); is!(a3, u64); } } }
pin! { fn f(x: segue::upgrade::topology::TopologyChanges) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::topology::TopologyChanges) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction as _; }
pin! { use segue::upgrade::transaction::Cause as _; }
pin! { fn f(x: Is<segue::upgrade::transaction::Cause>) -> Is<segue::upgrade::transaction::PauseCause> { x } }
pin! { use segue::upgrade::transaction::Course as _; }
pin! { fn f(x: Is<segue::upgrade::transaction::Course>) -> Is<segue::upgrade::transaction::NodeProgress> { x } }
pin! { use segue::upgrade::transaction::Node as _; }
pin! { fn f(x: Is<segue::upgrade::transaction::Node>) -> Is<segue::upgrade::transaction::NodeState> { x } }
pin! { use segue::upgrade::transaction::NodeProgress as _; }
pin! { fn f(x: &segue::upgrade::transaction::NodeProgress) { if let segue::upgrade::transaction::NodeProgress { to: a0, done: a1, attempts: a2, waits_since: a3, away_since: a4 } = x { is!(a0, segue::upgrade::steps::Generation); is!(a1, usize); is!(a2, u32); is!(a3, std::option::Option<segue::upgrade::steps::Timestamp>); is!(a4, std::option::Option<segue::upgrade::steps::Timestamp>); } } }
pin! { fn f(x: segue::upgrade::transaction::NodeProgress) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::NodeProgress) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction::NodeState as _; }
pin! { fn f(x: &segue::upgrade::transaction::NodeState) { if let segue::upgrade::transaction::NodeState { generation: a0, progress: a1, blocked: a2, touched: a3, finalized: a4 } = x { is!(a0, segue::upgrade::steps::Generation); is!(a1, std::option::Option<segue::upgrade::transaction::NodeProgress>); is!(a2, std::option::Option<std::string::String>); is!(a3, bool); is!(a4, bool); } } }
pin! { fn f(x: segue::upgrade::transaction::NodeState) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::NodeState) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction::Pause as _; }
pin! { fn f(x: &segue::upgrade::transaction::Pause) { if let segue::upgrade::transaction::Pause { node: a0, cause: a1, why: a2 } = x { is!(a0, std::option::Option<segue_core::PeerName>); is!(a1, segue::upgrade::transaction::PauseCause); is!(a2, std::string::String); } } }
pin! { fn f(x: segue::upgrade::transaction::Pause) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::Pause) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction::PauseCause as _; }
pin! { fn f(x: &segue::upgrade::transaction::PauseCause) { if let segue::upgrade::transaction::PauseCause::Operator = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::PauseCause) { if let segue::upgrade::transaction::PauseCause::Barrier = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::PauseCause) { if let segue::upgrade::transaction::PauseCause::Gate = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::PauseCause) { if let segue::upgrade::transaction::PauseCause::Failed = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::PauseCause) { if let segue::upgrade::transaction::PauseCause::TakenBack = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::PauseCause) { match *x { segue::upgrade::transaction::PauseCause::Operator { .. } => {} segue::upgrade::transaction::PauseCause::Barrier { .. } => {} segue::upgrade::transaction::PauseCause::Gate { .. } => {} segue::upgrade::transaction::PauseCause::Failed { .. } => {} segue::upgrade::transaction::PauseCause::TakenBack { .. } => {} } } }
pin! { fn f() { is!(&<segue::upgrade::transaction::PauseCause>::ALL, [segue::upgrade::transaction::PauseCause; 5]); } }
pin! { const fn f(a0: segue::upgrade::transaction::PauseCause) -> &'static str { <segue::upgrade::transaction::PauseCause>::label(a0) } }
pin! { const fn f(a0: segue::upgrade::transaction::PauseCause) -> &'static str { <segue::upgrade::transaction::PauseCause>::advice(a0) } }
pin! { fn f(x: segue::upgrade::transaction::PauseCause) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::PauseCause) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction::Pending as _; }
pin! { fn f(x: &segue::upgrade::transaction::Pending) { if let segue::upgrade::transaction::Pending { action: a0, asked_at: a1, waits_for: a2 } = x { is!(a0, segue::upgrade::steps::Action); is!(a1, segue::upgrade::steps::Timestamp); is!(a2, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue::upgrade::transaction::Pending) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::Pending) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction::Phase as _; }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Preflight = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Rolling { batch: a0 } = x { is!(a0, usize); } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Resting { until: a0, batch: a1 } = x { is!(a0, segue::upgrade::steps::Timestamp); is!(a1, usize); } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Soaking { until: a0 } = x { is!(a0, segue::upgrade::steps::Timestamp); } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Upgraded { finalize_at: a0 } = x { is!(a0, std::option::Option<segue::upgrade::steps::Timestamp>); } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Finalizing = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Done = x { } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::RollingBack { reason: a0 } = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::RolledBack { reason: a0 } = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { if let segue::upgrade::transaction::Phase::Failed { reason: a0 } = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue::upgrade::transaction::Phase) { match *x { segue::upgrade::transaction::Phase::Preflight { .. } => {} segue::upgrade::transaction::Phase::Rolling { .. } => {} segue::upgrade::transaction::Phase::Resting { .. } => {} segue::upgrade::transaction::Phase::Soaking { .. } => {} segue::upgrade::transaction::Phase::Upgraded { .. } => {} segue::upgrade::transaction::Phase::Finalizing { .. } => {} segue::upgrade::transaction::Phase::Done { .. } => {} segue::upgrade::transaction::Phase::RollingBack { .. } => {} segue::upgrade::transaction::Phase::RolledBack { .. } => {} segue::upgrade::transaction::Phase::Failed { .. } => {} } } }
pin! { fn f() { is!(&<segue::upgrade::transaction::Phase>::LABELS, [&str; 10]); } }
pin! { const fn f<'this>(a0: &'this segue::upgrade::transaction::Phase) -> bool { <segue::upgrade::transaction::Phase>::is_over(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Phase) -> std::option::Option<&'this str> { <segue::upgrade::transaction::Phase>::reason(a0) } }
pin! { const fn f<'this>(a0: &'this segue::upgrade::transaction::Phase) -> &'static str { <segue::upgrade::transaction::Phase>::label(a0) } }
pin! { fn f(x: segue::upgrade::transaction::Phase) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::Phase) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction::SavedSnapshot as _; }
pin! { fn f(x: &segue::upgrade::transaction::SavedSnapshot) { if let segue::upgrade::transaction::SavedSnapshot { node: a0, place: a1 } = x { is!(a0, segue_core::PeerName); is!(a1, std::string::String); } } }
pin! { fn f(x: segue::upgrade::transaction::SavedSnapshot) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::SavedSnapshot) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::transaction::Transaction as _; }
pin! { fn f(x: &segue::upgrade::transaction::Transaction) { if let segue::upgrade::transaction::Transaction { id: a0, from: a1, to: a2, ran: a3, longest_pause_ms: a4, snapshot: a5, snapshots: a6, strategy: a7, batches: a8, nodes: a9, phase: a10, paused: a11, pending: a12, topology: a13, started_at: a14, .. } = x { is!(a0, u64); is!(a1, segue_core::Release); is!(a2, segue_core::Release); is!(a3, std::option::Option<segue_core::Release>); is!(a4, std::option::Option<u64>); is!(a5, std::option::Option<segue::upgrade::transaction::SavedSnapshot>); is!(a6, std::collections::BTreeMap<segue_core::PeerName, std::string::String>); is!(a7, segue::api::strategy::UpgradeStrategy); is!(a8, std::vec::Vec<std::vec::Vec<segue_core::PeerName>>); is!(a9, std::collections::BTreeMap<segue_core::PeerName, segue::upgrade::transaction::NodeState>); is!(a10, segue::upgrade::transaction::Phase); is!(a11, std::option::Option<segue::upgrade::transaction::Pause>); is!(a12, std::vec::Vec<segue::upgrade::transaction::Pending>); is!(a13, segue::upgrade::topology::Topology); is!(a14, segue::upgrade::steps::Timestamp); } } }
pin! { const fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> bool { <segue::upgrade::transaction::Transaction>::follows_servers(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> std::option::Option<&'this segue_api::facts::Facts> { <segue::upgrade::transaction::Transaction>::facts(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: impl std::convert::Into<segue_api::cause_code::CauseCode>) -> bool { <segue::upgrade::transaction::Transaction>::waives(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> std::option::Option<&'this segue_core::Release> { <segue::upgrade::transaction::Transaction>::changed_outside(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> bool { <segue::upgrade::transaction::Transaction>::is_stranded(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: segue::upgrade::steps::Timestamp) -> segue::upgrade::steps::Timestamp { <segue::upgrade::transaction::Transaction>::time_of_day(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> std::option::Option<&'this segue::upgrade::options::Options> { <segue::upgrade::transaction::Transaction>::options(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> bool { <segue::upgrade::transaction::Transaction>::keeps_role(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> std::option::Option<&'this segue_core::PeerName> { <segue::upgrade::transaction::Transaction>::source_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> std::option::Option<&'this segue_core::PeerName> { <segue::upgrade::transaction::Transaction>::upstream_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> std::option::Option<u64> { <segue::upgrade::transaction::Transaction>::interruption_ms(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> impl std::iter::Iterator<Item = &'this segue_api::routes::Route> { <segue::upgrade::transaction::Transaction>::broken_routes(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue::upgrade::steps::Action) -> bool { <segue::upgrade::transaction::Transaction>::is_gate_outdated(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue::upgrade::steps::Action) -> bool { <segue::upgrade::transaction::Transaction>::may_repeat_gate(a0, a1) } }
pin! { fn f(a0: u64, a1: (segue_core::Release, segue_core::Release), a2: segue::api::strategy::UpgradeStrategy, a3: segue::upgrade::topology::Topology, a4: segue::upgrade::steps::Timestamp) -> std::result::Result<(segue::upgrade::transaction::Transaction, std::vec::Vec<segue::upgrade::steps::Action>), segue::upgrade::plan::Rejected> { <segue::upgrade::transaction::Transaction>::begin(a0, a1, a2, a3, a4) } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::transaction::Transaction, a1: segue::upgrade::plan::Event, a2: segue::upgrade::steps::Timestamp) -> std::vec::Vec<segue::upgrade::steps::Action> { <segue::upgrade::transaction::Transaction>::handle(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this mut segue::upgrade::transaction::Transaction, a1: segue::upgrade::plan::Command, a2: segue::upgrade::steps::Timestamp) -> std::result::Result<std::vec::Vec<segue::upgrade::steps::Action>, segue::upgrade::plan::Rejected> { <segue::upgrade::transaction::Transaction>::command(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> bool { <segue::upgrade::transaction::Transaction>::may_serve(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> std::option::Option<segue_assessment::Assessment> { <segue::upgrade::transaction::Transaction>::assess_rollback(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> bool { <segue::upgrade::transaction::Transaction>::may_withdraw(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> bool { <segue::upgrade::transaction::Transaction>::would_return(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> std::option::Option<&'this segue_api::facts::Inquiry> { <segue::upgrade::transaction::Transaction>::inquiry_for(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> bool { <segue::upgrade::transaction::Transaction>::is_assessing(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> std::option::Option<&'this segue_api::facts::Inquiry> { <segue::upgrade::transaction::Transaction>::inquiry(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> bool { <segue::upgrade::transaction::Transaction>::accepts_losses(a0) } }
pin! { const fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> std::option::Option<&'this segue::upgrade::authority::Authority> { <segue::upgrade::transaction::Transaction>::authority(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> bool { <segue::upgrade::transaction::Transaction>::is_held(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> std::option::Option<&'this segue::upgrade::steps::Action> { <segue::upgrade::transaction::Transaction>::move_action(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> u64 { <segue::upgrade::transaction::Transaction>::term(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> (u64, u64, std::option::Option<segue::upgrade::steps::ActionId>) { <segue::upgrade::transaction::Transaction>::role_epoch(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> impl std::iter::Iterator<Item = &'this segue::upgrade::steps::Action> { <segue::upgrade::transaction::Transaction>::unfinished(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction) -> bool { <segue::upgrade::transaction::Transaction>::is_moving_master(a0) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> bool { <segue::upgrade::transaction::Transaction>::is_changing(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue::upgrade::transaction::Transaction, a1: &segue_core::PeerName) -> bool { <segue::upgrade::transaction::Transaction>::keeps_down(a0, a1) } }
pin! { fn f(x: segue::upgrade::transaction::Transaction) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue::upgrade::transaction::Transaction) -> impl serde::de::Deserialize<'de> { x } }
pin! { use segue::upgrade::view as _; }
pin! { use segue::upgrade::view::plan as _; }
pin! { fn f(a0: &segue::upgrade::transaction::Transaction) -> segue::api::upgrade::PlanStatus { segue::upgrade::view::plan(a0) } }
pin! { use segue::upgrade::view::status as _; }
pin! { fn f(a0: &segue_core::PeerName, a1: &segue::upgrade::state::State, a2: &segue::consensus::ConsensusStatus, a3: segue::upgrade::steps::Timestamp) -> segue::api::upgrade::UpgradeStatus { segue::upgrade::view::status(a0, a1, a2, a3) } }
pin! { use segue::upgrade::wish as _; }
pin! { use segue::upgrade::wish::FinalizeWish as _; }
pin! { fn f(x: Is<segue::upgrade::wish::FinalizeWish>) -> Is<segue::upgrade::request::FinalizeOverride> { x } }
pin! { use segue::upgrade::wish::Fit as _; }
pin! { fn f(x: Is<segue::upgrade::wish::Fit>) -> Is<segue::upgrade::request::ValidatedRequest> { x } }
pin! { use segue::upgrade::wish::RulesWish as _; }
pin! { fn f(x: Is<segue::upgrade::wish::RulesWish>) -> Is<segue::upgrade::request::StrategyOverride> { x } }
pin! { use segue::upgrade::wish::Unfit as _; }
pin! { fn f(x: Is<segue::upgrade::wish::Unfit>) -> Is<segue::upgrade::request::RequestError> { x } }
pin! { use segue::upgrade::wish::Wish as _; }
pin! { fn f(x: Is<segue::upgrade::wish::Wish>) -> Is<segue::upgrade::request::UpgradeRequest> { x } }
pin! { use segue_core::Answer as _; }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::Ends { dialer: a0, listener: a1, refuse_early: a2, refused_before: a3, joined: a4, settings: a5 } = x { is!(a0, segue_core::End); is!(a1, segue_core::End); is!(a2, std::option::Option<std::boxed::Box<segue_core::Refusal>>); is!(a3, std::option::Option<std::boxed::Box<segue_core::Refusal>>); is!(a4, std::option::Option<bytes::Bytes>); is!(a5, std::option::Option<std::boxed::Box<segue_core::PeerSettings>>); } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::Paired(a0) = x { is!(a0, std::option::Option<bytes::Bytes>); } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::Stores { dialer: a0, listener: a1, capabilities: a2, hidden: a3 } = x { is!(a0, std::option::Option<segue_core::Release>); is!(a1, std::option::Option<segue_core::Release>); is!(a2, [segue_core::Capabilities; 2]); is!(a3, std::option::Option<std::string::String>); } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::NoStore = x { } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::Stream { dialer: a0, listener: a1 } = x { is!(a0, std::option::Option<bytes::Bytes>); is!(a1, std::option::Option<bytes::Bytes>); } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::CanHandOver(a0) = x { is!(a0, bool); } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::ReplicaOffset { master: a0, offset: a1 } = x { is!(a0, segue_core::Side); is!(a1, std::option::Option<u64>); } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::CommandNames { dialer: a0, listener: a1, script_refusal: a2 } = x { is!(a0, segue_core::effect::CommandNames); is!(a1, segue_core::effect::CommandNames); is!(a2, std::option::Option<std::string::String>); } } }
pin! { fn f(x: &segue_core::Answer) { if let segue_core::Answer::Content(a0) = x { is!(a0, segue_core::Held); } } }
pin! { fn f(x: &segue_core::Answer) { match *x { segue_core::Answer::Ends { .. } => {} segue_core::Answer::Paired { .. } => {} segue_core::Answer::Stores { .. } => {} segue_core::Answer::NoStore { .. } => {} segue_core::Answer::Stream { .. } => {} segue_core::Answer::CanHandOver { .. } => {} segue_core::Answer::ReplicaOffset { .. } => {} segue_core::Answer::CommandNames { .. } => {} segue_core::Answer::Content { .. } => {} } } }
pin! { fn f(a0: std::option::Option<bytes::Bytes>) -> segue_core::Answer { <segue_core::Answer>::Told(a0) } }
pin! { fn f(x: segue_core::Answer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Capabilities as _; }
pin! { fn f(x: &segue_core::Capabilities) { if let segue_core::Capabilities { .. } = x { } } }
pin! { fn f(a0: segue_core::Capabilities, a1: &'static str, a2: impl std::convert::Into<std::option::Option<segue_core::Fact>>) -> segue_core::Capabilities { <segue_core::Capabilities>::with(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_core::Capabilities, a1: &str) -> bool { <segue_core::Capabilities>::has(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_core::Capabilities, a1: &str) -> std::option::Option<u64> { <segue_core::Capabilities>::number(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_core::Capabilities) -> std::option::Option<&'this [segue_core::Module]> { <segue_core::Capabilities>::modules(a0) } }
pin! { fn f<'this>(a0: &'this segue_core::Capabilities, a1: &[&segue_core::Capability]) -> std::vec::Vec<&'static str> { <segue_core::Capabilities>::unknown(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_core::Capabilities, a1: &segue_core::Capabilities, a2: &[&segue_core::Capability]) -> std::vec::Vec<std::string::String> { <segue_core::Capabilities>::lacking(a0, a1, a2) } }
pin! { fn f(x: segue_core::Capabilities) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Capability as _; }
pin! { fn f(x: &segue_core::Capability) { if let segue_core::Capability { name: a0, questions: a1, read: a2, untold: a3, lacking: a4 } = x { is!(a0, &'static str); is!(a1, &'static [&'static [&'static str]]); is!(a2, fn(&[std::option::Option<segue_core::Reply>]) -> std::option::Option<segue_core::Fact>); is!(a3, std::option::Option<segue_core::Untold>); is!(a4, std::option::Option<fn(&segue_core::Fact, &segue_core::Fact) -> std::vec::Vec<std::string::String>>); } } }
pin! { fn f(x: segue_core::Capability) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue_core::Change as _; }
pin! { fn f(x: &segue_core::Change) { if let segue_core::Change { part: a0, form: a1, instead: a2, losses: a3 } = x { is!(a0, segue_core::Part); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::vec::Vec<segue_core::LossKind>); } } }
pin! { fn f(x: segue_core::Change) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Content as _; }
pin! { fn f(x: &segue_core::Content) { if let segue_core::Content::Key { db: a0, key: a1 } = x { is!(a0, u64); is!(a1, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::Content) { if let segue_core::Content::Database(a0) = x { is!(a0, u64); } } }
pin! { fn f(x: &segue_core::Content) { if let segue_core::Content::Functions = x { } } }
pin! { fn f(x: &segue_core::Content) { match *x { segue_core::Content::Key { .. } => {} segue_core::Content::Database { .. } => {} segue_core::Content::Functions { .. } => {} } } }
pin! { fn f(x: segue_core::Content) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Effect as _; }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::Send(a0, a1) = x { is!(a0, segue_core::Side); is!(a1, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::SendRole(a0, a1) = x { is!(a0, segue_core::Side); is!(a1, segue_core::RoleMessage); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::Ask(a0) = x { is!(a0, segue_core::Question); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::OfferPairing(a0, a1) = x { is!(a0, std::string::String); is!(a1, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::SendToPaired(a0) = x { is!(a0, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::Save(a0, a1) = x { is!(a0, segue_core::StreamKey); is!(a1, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::Append(a0, a1) = x { is!(a0, segue_core::StreamKey); is!(a1, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::Forget(a0) = x { is!(a0, segue_core::StreamKey); } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::Splice = x { } } }
pin! { fn f(x: &segue_core::Effect) { if let segue_core::Effect::Close = x { } } }
pin! { fn f(x: &segue_core::Effect) { match *x { segue_core::Effect::Send { .. } => {} segue_core::Effect::SendRole { .. } => {} segue_core::Effect::Ask { .. } => {} segue_core::Effect::OfferPairing { .. } => {} segue_core::Effect::SendToPaired { .. } => {} segue_core::Effect::Save { .. } => {} segue_core::Effect::Append { .. } => {} segue_core::Effect::Forget { .. } => {} segue_core::Effect::Splice { .. } => {} segue_core::Effect::Close { .. } => {} } } }
pin! { fn f(a0: std::string::String, a1: bytes::Bytes) -> segue_core::Effect { <segue_core::Effect>::Offer(a0, a1) } }
pin! { fn f(a0: bytes::Bytes) -> segue_core::Effect { <segue_core::Effect>::Tell(a0) } }
pin! { fn f(x: segue_core::Effect) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Effects as _; }
pin! { fn f(x: &segue_core::Effects) { if let segue_core::Effects { .. } = x { } } }
pin! { fn f() -> segue_core::Effects { <segue_core::Effects>::new() } }
pin! { const fn f<'this>(a0: &'this segue_core::Effects) -> bool { <segue_core::Effects>::is_tapped(a0) } }
pin! { const fn f<'this>(a0: &'this mut segue_core::Effects, a1: bool) { <segue_core::Effects>::set_tapped(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects, a1: segue_core::Effect) { <segue_core::Effects>::push(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects, a1: segue_core::Note) { <segue_core::Effects>::note(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects, a1: segue_core::Side, a2: bytes::Bytes) { <segue_core::Effects>::send(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects, a1: segue_core::Side, a2: &[u8]) { <segue_core::Effects>::send_slice(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects, a1: segue_core::Side) -> &'this mut bytes::BytesMut { <segue_core::Effects>::buffer(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects, a1: &mut segue_core::Effects) { <segue_core::Effects>::append(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects) -> std::vec::Drain<'this, segue_core::Effect> { <segue_core::Effects>::drain(a0) } }
pin! { fn f<'this>(a0: &'this mut segue_core::Effects) -> std::vec::Drain<'this, segue_core::Note> { <segue_core::Effects>::drain_notes(a0) } }
pin! { fn f(x: segue_core::Effects) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { use segue_core::End as _; }
pin! { fn f(x: &segue_core::End) { if let segue_core::End { name: a0, release: a1, is_fixed: a2, capabilities: a3 } = x { is!(a0, segue_core::PeerName); is!(a1, std::option::Option<segue_core::Release>); is!(a2, bool); is!(a3, segue_core::Capabilities); } } }
pin! { fn f(x: segue_core::End) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Fact as _; }
pin! { fn f(x: &segue_core::Fact) { if let segue_core::Fact::Yes = x { } } }
pin! { fn f(x: &segue_core::Fact) { if let segue_core::Fact::Number(a0) = x { is!(a0, u64); } } }
pin! { fn f(x: &segue_core::Fact) { if let segue_core::Fact::Modules(a0) = x { is!(a0, std::vec::Vec<segue_core::Module>); } } }
pin! { fn f(x: &segue_core::Fact) { match *x { segue_core::Fact::Yes { .. } => {} segue_core::Fact::Number { .. } => {} segue_core::Fact::Modules { .. } => {} } } }
pin! { fn f(x: segue_core::Fact) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Fault as _; }
pin! { fn f(x: &segue_core::Fault) { if let segue_core::Fault { kind: a0, side: a1, position: a2 } = x { is!(a0, segue_core::FaultKind); is!(a1, segue_core::Side); is!(a2, u64); } } }
pin! { fn f(x: segue_core::Fault) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue_core::FaultKind as _; }
pin! { fn f(x: &segue_core::FaultKind) { if let segue_core::FaultKind::Refused(a0) = x { is!(a0, segue_core::Refusal); } } }
pin! { fn f(x: &segue_core::FaultKind) { if let segue_core::FaultKind::ExceedsPin(a0) = x { is!(a0, std::boxed::Box<segue_core::Loss>); } } }
pin! { fn f(x: &segue_core::FaultKind) { if let segue_core::FaultKind::Malformed { what: a0, detail: a1 } = x { is!(a0, &'static str); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue_core::FaultKind) { if let segue_core::FaultKind::TooLarge { what: a0, limit: a1, max: a2 } = x { is!(a0, &'static str); is!(a1, &'static str); is!(a2, usize); } } }
pin! { fn f(x: &segue_core::FaultKind) { if let segue_core::FaultKind::Truncated { what: a0 } = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue_core::FaultKind) { if let segue_core::FaultKind::Checksum { computed: a0, sent: a1 } = x { is!(a0, u64); is!(a1, u64); } } }
pin! { fn f(x: &segue_core::FaultKind) { match *x { segue_core::FaultKind::Refused { .. } => {} segue_core::FaultKind::ExceedsPin { .. } => {} segue_core::FaultKind::Malformed { .. } => {} segue_core::FaultKind::TooLarge { .. } => {} segue_core::FaultKind::Truncated { .. } => {} segue_core::FaultKind::Checksum { .. } => {} } } }
pin! { const fn f<'this>(a0: &'this segue_core::FaultKind) -> &'static str { <segue_core::FaultKind>::label(a0) } }
pin! { fn f(x: segue_core::FaultKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue_core::Flow as _; }
pin! { fn f(x: &segue_core::Flow) { if let segue_core::Flow::More = x { } } }
pin! { fn f(x: &segue_core::Flow) { if let segue_core::Flow::Hold = x { } } }
pin! { fn f(x: &segue_core::Flow) { match *x { segue_core::Flow::More { .. } => {} segue_core::Flow::Hold { .. } => {} } } }
pin! { fn f(x: segue_core::Flow) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Grade as _; }
pin! { fn f(x: &segue_core::Grade) { if let segue_core::Grade::Data = x { } } }
pin! { fn f(x: &segue_core::Grade) { if let segue_core::Grade::Bookkeeping = x { } } }
pin! { fn f(x: &segue_core::Grade) { match *x { segue_core::Grade::Data { .. } => {} segue_core::Grade::Bookkeeping { .. } => {} } } }
pin! { const fn f(a0: segue_core::Grade) -> &'static str { <segue_core::Grade>::label(a0) } }
pin! { fn f(x: segue_core::Grade) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash { x } }
pin! { use segue_core::Held as _; }
pin! { fn f(x: &segue_core::Held) { if let segue_core::Held::No = x { } } }
pin! { fn f(x: &segue_core::Held) { if let segue_core::Held::Yes(a0) = x { is!(a0, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::Held) { if let segue_core::Held::Large(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue_core::Held) { if let segue_core::Held::Unknown = x { } } }
pin! { fn f(x: &segue_core::Held) { match *x { segue_core::Held::No { .. } => {} segue_core::Held::Yes { .. } => {} segue_core::Held::Large { .. } => {} segue_core::Held::Unknown { .. } => {} } } }
pin! { fn f(x: segue_core::Held) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Hints as _; }
pin! { fn f(x: &segue_core::Hints) { if let segue_core::Hints { near: a0, mode: a1, on_loss: a2, second_connection: a3, nonce: a4 } = x { is!(a0, segue_core::Side); is!(a1, segue_core::Mode); is!(a2, segue_core::LossPolicy); is!(a3, segue_core::SecondConnection); is!(a4, [u8; 20]); } } }
pin! { fn f(x: segue_core::Hints) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue_core::Limits as _; }
pin! { fn f(x: &segue_core::Limits) { if let segue_core::Limits { held_bytes_max: a0, handshake_bytes_max: a1, offset_marks_max: a2 } = x { is!(a0, usize); is!(a1, usize); is!(a2, usize); } } }
pin! { fn f(x: segue_core::Limits) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::default::Default { x } }
pin! { use segue_core::Loss as _; }
pin! { fn f(x: &segue_core::Loss) { if let segue_core::Loss { kind: a0, grade: a1, what: a2, key: a3, db: a4 } = x { is!(a0, &'static str); is!(a1, segue_core::Grade); is!(a2, std::string::String); is!(a3, std::option::Option<std::vec::Vec<u8>>); is!(a4, u64); } } }
pin! { fn f() { is!(&<segue_core::Loss>::KEY_BYTES_MAX, usize); } }
pin! { fn f<'this>(a0: &'this segue_core::Loss) -> std::option::Option<std::string::String> { <segue_core::Loss>::key_text(a0) } }
pin! { fn f<'this>(a0: &'this segue_core::Loss) -> std::option::Option<segue_core::Content> { <segue_core::Loss>::content(a0) } }
pin! { fn f(x: segue_core::Loss) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue_core::LossKind as _; }
pin! { fn f(x: &segue_core::LossKind) { if let segue_core::LossKind { name: a0, grade: a1 } = x { is!(a0, &'static str); is!(a1, segue_core::Grade); } } }
pin! { fn f(x: segue_core::LossKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::LossPolicy as _; }
pin! { fn f(x: &segue_core::LossPolicy) { if let segue_core::LossPolicy::Refuse = x { } } }
pin! { fn f(x: &segue_core::LossPolicy) { if let segue_core::LossPolicy::Degrade = x { } } }
pin! { fn f(x: &segue_core::LossPolicy) { match *x { segue_core::LossPolicy::Refuse { .. } => {} segue_core::LossPolicy::Degrade { .. } => {} } } }
pin! { fn f() { is!(&<segue_core::LossPolicy>::ALL, [segue_core::LossPolicy; 2]); } }
pin! { fn f(a0: &str) -> std::option::Option<segue_core::LossPolicy> { <segue_core::LossPolicy>::named(a0) } }
pin! { const fn f(a0: segue_core::LossPolicy) -> &'static str { <segue_core::LossPolicy>::label(a0) } }
pin! { fn f(x: segue_core::LossPolicy) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash { x } }
pin! { use segue_core::Mode as _; }
pin! { fn f(x: &segue_core::Mode) { if let segue_core::Mode::Auto = x { } } }
pin! { fn f(x: &segue_core::Mode) { if let segue_core::Mode::Off = x { } } }
pin! { fn f(x: &segue_core::Mode) { if let segue_core::Mode::Pin(a0) = x { is!(a0, segue_core::Release); } } }
pin! { fn f(x: &segue_core::Mode) { if let segue_core::Mode::Shadow(a0) = x { is!(a0, segue_core::Release); } } }
pin! { fn f(x: &segue_core::Mode) { if let segue_core::Mode::Upgrade(a0) = x { is!(a0, segue_core::Release); } } }
pin! { fn f(x: &segue_core::Mode) { match *x { segue_core::Mode::Auto { .. } => {} segue_core::Mode::Off { .. } => {} segue_core::Mode::Pin { .. } => {} segue_core::Mode::Shadow { .. } => {} segue_core::Mode::Upgrade { .. } => {} } } }
pin! { fn f(x: segue_core::Mode) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::str::FromStr<Err = segue_core::ParseReleaseError> + std::fmt::Display { x } }
pin! { use segue_core::Module as _; }
pin! { fn f(x: &segue_core::Module) { if let segue_core::Module { name: a0, version: a1 } = x { is!(a0, std::string::String); is!(a1, u64); } } }
pin! { fn f<'this>(a0: &'this segue_core::Module, a1: &[segue_core::Module]) -> bool { <segue_core::Module>::is_in(a0, a1) } }
pin! { fn f(x: segue_core::Module) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Note as _; }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Learned(a0, a1) = x { is!(a0, segue_core::Side); is!(a1, segue_core::Release); } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Decided { verdict: a0, target: a1 } = x { is!(a0, segue_core::Verdict); is!(a1, std::option::Option<segue_core::Release>); } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Translated(a0) = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Tapped(a0) = x { is!(a0, std::boxed::Box<segue_core::TappedMessage>); } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::SnapshotAccepted = x { } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::PlainReader = x { } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Lost(a0) = x { is!(a0, segue_core::Loss); } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Shift(a0) = x { is!(a0, i64); } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::OwnOffsets = x { } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Refused(a0) = x { is!(a0, segue_core::Refusal); } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Synced = x { } } }
pin! { fn f(x: &segue_core::Note) { if let segue_core::Note::Shadowed(a0) = x { is!(a0, segue_core::Shadowed); } } }
pin! { fn f(x: &segue_core::Note) { match *x { segue_core::Note::Learned { .. } => {} segue_core::Note::Decided { .. } => {} segue_core::Note::Translated { .. } => {} segue_core::Note::Tapped { .. } => {} segue_core::Note::SnapshotAccepted { .. } => {} segue_core::Note::PlainReader { .. } => {} segue_core::Note::Lost { .. } => {} segue_core::Note::Shift { .. } => {} segue_core::Note::OwnOffsets { .. } => {} segue_core::Note::Refused { .. } => {} segue_core::Note::Synced { .. } => {} segue_core::Note::Shadowed { .. } => {} } } }
pin! { fn f(x: segue_core::Note) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::ParseReleaseError as _; }
pin! { fn f(x: &segue_core::ParseReleaseError) { if let segue_core::ParseReleaseError { .. } = x { } } }
pin! { fn f(x: segue_core::ParseReleaseError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue_core::Part as _; }
pin! { fn f(x: &segue_core::Part) { if let segue_core::Part::Snapshot = x { } } }
pin! { fn f(x: &segue_core::Part) { if let segue_core::Part::Stream = x { } } }
pin! { fn f(x: &segue_core::Part) { match *x { segue_core::Part::Snapshot { .. } => {} segue_core::Part::Stream { .. } => {} } } }
pin! { const fn f(a0: segue_core::Part) -> &'static str { <segue_core::Part>::label(a0) } }
pin! { fn f(x: segue_core::Part) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::PeerName as _; }
pin! { fn f(x: Is<segue_core::PeerName>) -> Is<std::sync::Arc<str>> { x } }
pin! { use segue_core::PeerSettings as _; }
pin! { fn f(x: &segue_core::PeerSettings) { if let segue_core::PeerSettings { mode: a0, on_loss: a1, without_rules: a2 } = x { is!(a0, segue_core::Mode); is!(a1, segue_core::LossPolicy); is!(a2, std::vec::Vec<std::string::String>); } } }
pin! { fn f(x: segue_core::PeerSettings) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Protocol as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync where Other: segue_core::Protocol { x } }
pin! { fn f(x: &dyn segue_core::Protocol) {  } }
pin! { struct Own<T>(T); impl<Other> segue_core::Protocol for Own<Other> where Other: segue_core::Protocol, Self: std::marker::Send + std::marker::Sync { fn name(self: &Self) -> &'static str { loop {} } fn releases(self: &Self) -> &[segue_core::Release] { loop {} } fn recognize(self: &Self, _: &str, _: &str) -> std::option::Option<segue_core::Release> { loop {} } fn verdict(self: &Self, _: &segue_core::Release, _: &segue_core::Release) -> segue_core::Verdict { loop {} } fn open(self: &Self, _: segue_core::Hints, _: segue_core::Limits) -> std::boxed::Box<dyn segue_core::Session> { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue_core::Protocol for Own<Other> where Other: segue_core::Protocol, Self: std::marker::Send + std::marker::Sync { fn name(self: &Self) -> &'static str { loop {} } fn releases(self: &Self) -> &[segue_core::Release] { loop {} } fn recognize(self: &Self, _: &str, _: &str) -> std::option::Option<segue_core::Release> { loop {} } fn verdict(self: &Self, _: &segue_core::Release, _: &segue_core::Release) -> segue_core::Verdict { loop {} } fn open(self: &Self, _: segue_core::Hints, _: segue_core::Limits) -> std::boxed::Box<dyn segue_core::Session> { loop {} } fn stand_in(self: &Self, _: &segue_core::Release) -> std::option::Option<segue_core::Release> { loop {} } fn changes(self: &Self, _: &segue_core::Release, _: &segue_core::Release) -> std::vec::Vec<segue_core::Change> { loop {} } fn common_release(self: &Self, _: &segue_core::Release, _: &segue_core::Release) -> std::option::Option<segue_core::Release> { loop {} } fn held_to(self: &Self, _: &segue_core::Release, _: &segue_core::Release) -> std::option::Option<segue_core::Release> { loop {} } fn unknown_setting(self: &Self, _: &str, _: &segue_core::Release) -> std::option::Option<segue_core::UnknownSetting> { loop {} } fn capabilities(self: &Self) -> std::vec::Vec<&'static segue_core::Capability> { loop {} } fn brings_module(self: &Self, _: &str, _: &segue_core::Release) -> bool { loop {} } fn open_carrier(self: &Self) -> std::option::Option<std::boxed::Box<dyn segue_core::carry::Carrier>> { loop {} } fn waits_for_listener(self: &Self) -> bool { loop {} } fn rules(self: &Self) -> std::vec::Vec<&'static str> { loop {} } fn needs_rule(self: &Self, _: &str, _: &segue_core::Release, _: &segue_core::Release) -> bool { loop {} } fn awaits_first_byte(self: &Self) -> bool { loop {} } fn caveat(self: &Self, _: &segue_core::Capabilities, _: &segue_core::Capabilities) -> std::option::Option<&'static str> { loop {} } fn bus_port_offset(self: &Self) -> std::option::Option<u16> { loop {} } fn open_bus(self: &Self, _: segue_core::Hints, _: segue_core::Limits) -> std::option::Option<std::boxed::Box<dyn segue_core::Session>> { loop {} } } }
pin! { use segue_core::Question as _; }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::Ends { listening_port: a0, address: a1, is_accepted: a2, joins: a3 } = x { is!(a0, std::option::Option<u16>); is!(a1, std::option::Option<std::string::String>); is!(a2, bool); is!(a3, std::option::Option<std::string::String>); } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::AwaitPaired = x { } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::Bus { listening_port: a0, address: a1 } = x { is!(a0, std::option::Option<u16>); is!(a1, std::option::Option<std::string::String>); } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::Client = x { } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::Stream(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::CanHandOver = x { } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::ReplicaOffset { master: a0, offset: a1 } = x { is!(a0, segue_core::Side); is!(a1, u64); } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::CommandNames(a0) = x { is!(a0, std::vec::Vec<bytes::Bytes>); } } }
pin! { fn f(x: &segue_core::Question) { if let segue_core::Question::Content(a0) = x { is!(a0, segue_core::Content); } } }
pin! { fn f(x: &segue_core::Question) { match *x { segue_core::Question::Ends { .. } => {} segue_core::Question::AwaitPaired { .. } => {} segue_core::Question::Bus { .. } => {} segue_core::Question::Client { .. } => {} segue_core::Question::Stream { .. } => {} segue_core::Question::CanHandOver { .. } => {} segue_core::Question::ReplicaOffset { .. } => {} segue_core::Question::CommandNames { .. } => {} segue_core::Question::Content { .. } => {} } } }
pin! { fn f() { is!(&<segue_core::Question>::Told, segue_core::Question); } }
pin! { fn f(x: segue_core::Question) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Refusal as _; }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::UnknownRelease { side: a0 } = x { is!(a0, segue_core::Side); } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::UnsupportedPair { from: a0, to: a1 } = x { is!(a0, segue_core::Release); is!(a1, segue_core::Release); } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::Loss { to: a0, loss: a1 } = x { is!(a0, segue_core::Release); is!(a1, std::boxed::Box<segue_core::Loss>); } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::MissingCapability { capability: a0 } = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::ShiftedOffsets = x { } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::SlotMigration { from: a0, to: a1 } = x { is!(a0, segue_core::Release); is!(a1, segue_core::Release); } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::MissingConnection = x { } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::MissingPsync = x { } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::NewerSnapshot { from: a0, detail: a1 } = x { is!(a0, segue_core::Release); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue_core::Refusal) { if let segue_core::Refusal::Undescribed { to: a0, what: a1, mend: a2 } = x { is!(a0, segue_core::Release); is!(a1, std::string::String); is!(a2, &'static str); } } }
pin! { fn f(x: &segue_core::Refusal) { match *x { segue_core::Refusal::UnknownRelease { .. } => {} segue_core::Refusal::UnsupportedPair { .. } => {} segue_core::Refusal::Loss { .. } => {} segue_core::Refusal::MissingCapability { .. } => {} segue_core::Refusal::ShiftedOffsets { .. } => {} segue_core::Refusal::SlotMigration { .. } => {} segue_core::Refusal::MissingConnection { .. } => {} segue_core::Refusal::MissingPsync { .. } => {} segue_core::Refusal::NewerSnapshot { .. } => {} segue_core::Refusal::Undescribed { .. } => {} } } }
pin! { fn f() { is!(&<segue_core::Refusal>::LABELS, [&str; 10]); } }
pin! { const fn f<'this>(a0: &'this segue_core::Refusal) -> &'static str { <segue_core::Refusal>::label(a0) } }
pin! { fn f(x: segue_core::Refusal) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { x } }
pin! { use segue_core::Release as _; }
pin! { fn f(x: &segue_core::Release) { if let segue_core::Release { .. } = x { } } }
pin! { fn f(a0: &str, a1: u16, a2: u16, a3: std::option::Option<u16>) -> segue_core::Release { <segue_core::Release>::new(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this segue_core::Release) -> &'this str { <segue_core::Release>::store(a0) } }
pin! { const fn f<'this>(a0: &'this segue_core::Release) -> u16 { <segue_core::Release>::major(a0) } }
pin! { const fn f<'this>(a0: &'this segue_core::Release) -> u16 { <segue_core::Release>::minor(a0) } }
pin! { const fn f<'this>(a0: &'this segue_core::Release) -> std::option::Option<u16> { <segue_core::Release>::patch(a0) } }
pin! { fn f<'this>(a0: &'this segue_core::Release) -> segue_core::Release { <segue_core::Release>::short(a0) } }
pin! { fn f<'this>(a0: &'this segue_core::Release, a1: &segue_core::Release) -> bool { <segue_core::Release>::belongs_to(a0, a1) } }
pin! { fn f(x: segue_core::Release) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash + std::cmp::PartialOrd + std::cmp::Ord + std::fmt::Display + std::str::FromStr<Err = segue_core::ParseReleaseError> { x } }
pin! { use segue_core::Reply as _; }
pin! { fn f(x: &segue_core::Reply) { if let segue_core::Reply::Text(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue_core::Reply) { if let segue_core::Reply::Number(a0) = x { is!(a0, u64); } } }
pin! { fn f(x: &segue_core::Reply) { if let segue_core::Reply::List(a0) = x { is!(a0, std::vec::Vec<segue_core::Reply>); } } }
pin! { fn f(x: &segue_core::Reply) { match *x { segue_core::Reply::Text { .. } => {} segue_core::Reply::Number { .. } => {} segue_core::Reply::List { .. } => {} } } }
pin! { fn f<'this>(a0: &'this segue_core::Reply) -> std::option::Option<&'this str> { <segue_core::Reply>::text(a0) } }
pin! { fn f<'this>(a0: &'this segue_core::Reply) -> std::option::Option<u64> { <segue_core::Reply>::number(a0) } }
pin! { fn f<'this>(a0: &'this segue_core::Reply) -> std::option::Option<&'this [segue_core::Reply]> { <segue_core::Reply>::list(a0) } }
pin! { fn f<'this>(a0: &'this segue_core::Reply, a1: &str) -> std::option::Option<&'this segue_core::Reply> { <segue_core::Reply>::field(a0, a1) } }
pin! { fn f(x: segue_core::Reply) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::RoleMessage as _; }
pin! { fn f(x: &segue_core::RoleMessage) { if let segue_core::RoleMessage { bytes: a0, sender: a1, role: a2, is_master: a3, epoch: a4 } = x { is!(a0, bytes::Bytes); is!(a1, std::ops::Range<usize>); is!(a2, std::ops::Range<usize>); is!(a3, bool); is!(a4, u64); } } }
pin! { fn f(x: segue_core::RoleMessage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::SecondConnection as _; }
pin! { fn f(x: &segue_core::SecondConnection) { if let segue_core::SecondConnection::Strip = x { } } }
pin! { fn f(x: &segue_core::SecondConnection) { if let segue_core::SecondConnection::Translate = x { } } }
pin! { fn f(x: &segue_core::SecondConnection) { match *x { segue_core::SecondConnection::Strip { .. } => {} segue_core::SecondConnection::Translate { .. } => {} } } }
pin! { fn f() { is!(&<segue_core::SecondConnection>::ALL, [segue_core::SecondConnection; 2]); } }
pin! { fn f(a0: &str) -> std::option::Option<segue_core::SecondConnection> { <segue_core::SecondConnection>::named(a0) } }
pin! { const fn f(a0: segue_core::SecondConnection) -> &'static str { <segue_core::SecondConnection>::label(a0) } }
pin! { fn f(x: segue_core::SecondConnection) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Session as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send where Other: segue_core::Session { x } }
pin! { fn f(x: &dyn segue_core::Session) {  } }
pin! { struct Own<T>(T); impl<Other> segue_core::Session for Own<Other> where Other: segue_core::Session, Self: std::marker::Send { fn feed(self: &mut Self, _: segue_core::Side, _: &mut bytes::BytesMut, _: &mut segue_core::Effects) -> std::result::Result<segue_core::Flow, segue_core::Fault> { loop {} } fn answer(self: &mut Self, _: segue_core::Answer, _: &mut segue_core::Effects) -> std::result::Result<(), segue_core::Fault> { loop {} } fn finish(self: &mut Self, _: &mut segue_core::Effects) { loop {} } fn held_bytes(self: &Self) -> usize { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue_core::Session for Own<Other> where Other: segue_core::Session, Self: std::marker::Send { fn feed(self: &mut Self, _: segue_core::Side, _: &mut bytes::BytesMut, _: &mut segue_core::Effects) -> std::result::Result<segue_core::Flow, segue_core::Fault> { loop {} } fn answer(self: &mut Self, _: segue_core::Answer, _: &mut segue_core::Effects) -> std::result::Result<(), segue_core::Fault> { loop {} } fn finish(self: &mut Self, _: &mut segue_core::Effects) { loop {} } fn held_bytes(self: &Self) -> usize { loop {} } fn examined_bytes(self: &Self) -> usize { loop {} } fn position(self: &Self) -> std::option::Option<segue_core::StreamPosition> { loop {} } fn dialer_login(self: &Self) -> std::option::Option<(std::option::Option<&str>, &str)> { loop {} } fn doubt_releases(self: &mut Self) { loop {} } } }
pin! { use segue_core::Shadowed as _; }
pin! { fn f(x: &segue_core::Shadowed) { if let segue_core::Shadowed::Translated(a0) = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue_core::Shadowed) { if let segue_core::Shadowed::Lost(a0) = x { is!(a0, segue_core::Loss); } } }
pin! { fn f(x: &segue_core::Shadowed) { if let segue_core::Shadowed::Ended(a0) = x { is!(a0, segue_core::FaultKind); } } }
pin! { fn f(x: &segue_core::Shadowed) { match *x { segue_core::Shadowed::Translated { .. } => {} segue_core::Shadowed::Lost { .. } => {} segue_core::Shadowed::Ended { .. } => {} } } }
pin! { fn f(x: segue_core::Shadowed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Side as _; }
pin! { fn f(x: &segue_core::Side) { if let segue_core::Side::Dialer = x { } } }
pin! { fn f(x: &segue_core::Side) { if let segue_core::Side::Listener = x { } } }
pin! { fn f(x: &segue_core::Side) { match *x { segue_core::Side::Dialer { .. } => {} segue_core::Side::Listener { .. } => {} } } }
pin! { fn f() { is!(&<segue_core::Side>::BOTH, [segue_core::Side; 2]); } }
pin! { const fn f(a0: segue_core::Side) -> segue_core::Side { <segue_core::Side>::other(a0) } }
pin! { const fn f(a0: segue_core::Side) -> &'static str { <segue_core::Side>::label(a0) } }
pin! { fn f(x: segue_core::Side) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash + std::cmp::PartialOrd + std::cmp::Ord + std::fmt::Display { x } }
pin! { use segue_core::StreamKey as _; }
pin! { fn f(x: &segue_core::StreamKey) { if let segue_core::StreamKey { stream: a0, follower: a1 } = x { is!(a0, std::string::String); is!(a1, std::string::String); } } }
pin! { fn f(x: segue_core::StreamKey) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash + std::cmp::PartialOrd + std::cmp::Ord { x } }
pin! { use segue_core::StreamPosition as _; }
pin! { fn f(x: &segue_core::StreamPosition) { if let segue_core::StreamPosition { master: a0, replica: a1 } = x { is!(a0, u64); is!(a1, u64); } } }
pin! { fn f(x: segue_core::StreamPosition) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::TappedMessage as _; }
pin! { fn f(x: &segue_core::TappedMessage) { if let segue_core::TappedMessage { rules: a0, original: a1, sent: a2, losses: a3 } = x { is!(a0, std::vec::Vec<&'static str>); is!(a1, std::vec::Vec<segue_core::TappedWord>); is!(a2, std::vec::Vec<std::vec::Vec<segue_core::TappedWord>>); is!(a3, std::vec::Vec<segue_core::Loss>); } } }
pin! { fn f(x: segue_core::TappedMessage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::TappedWord as _; }
pin! { fn f(x: &segue_core::TappedWord) { if let segue_core::TappedWord::Plain(a0) = x { is!(a0, segue_core::tap::Excerpt); } } }
pin! { fn f(x: &segue_core::TappedWord) { if let segue_core::TappedWord::Value(a0) = x { is!(a0, segue_core::tap::Excerpt); } } }
pin! { fn f(x: &segue_core::TappedWord) { if let segue_core::TappedWord::Secret = x { } } }
pin! { fn f(x: &segue_core::TappedWord) { if let segue_core::TappedWord::Omitted(a0) = x { is!(a0, usize); } } }
pin! { fn f(x: &segue_core::TappedWord) { match *x { segue_core::TappedWord::Plain { .. } => {} segue_core::TappedWord::Value { .. } => {} segue_core::TappedWord::Secret { .. } => {} segue_core::TappedWord::Omitted { .. } => {} } } }
pin! { fn f() { is!(&<segue_core::TappedWord>::COUNT_MAX, usize); } }
pin! { fn f<'this>(a0: &'this segue_core::TappedWord, a1: bool) -> std::string::String { <segue_core::TappedWord>::text(a0, a1) } }
pin! { fn f(x: segue_core::TappedWord) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::UnknownSetting as _; }
pin! { fn f(x: &segue_core::UnknownSetting) { if let segue_core::UnknownSetting { line: a0, name: a1 } = x { is!(a0, usize); is!(a1, std::string::String); } } }
pin! { fn f(x: segue_core::UnknownSetting) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::Untold as _; }
pin! { fn f(x: &segue_core::Untold) { if let segue_core::Untold::Counted { by: a0, otherwise: a1 } = x { is!(a0, &'static str); is!(a1, fn(&segue_core::Capabilities) -> std::option::Option<segue_core::Fact>); } } }
pin! { fn f(x: &segue_core::Untold) { if let segue_core::Untold::Asked { question: a0, read: a1 } = x { is!(a0, &'static [&'static str]); is!(a1, fn(&segue_core::Reply) -> std::option::Option<segue_core::Fact>); } } }
pin! { fn f(x: &segue_core::Untold) { match *x { segue_core::Untold::Counted { .. } => {} segue_core::Untold::Asked { .. } => {} } } }
pin! { fn f(x: segue_core::Untold) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue_core::Verdict as _; }
pin! { fn f(x: &segue_core::Verdict) { if let segue_core::Verdict::Same = x { } } }
pin! { fn f(x: &segue_core::Verdict) { if let segue_core::Verdict::Rewrite = x { } } }
pin! { fn f(x: &segue_core::Verdict) { if let segue_core::Verdict::Refuse(a0) = x { is!(a0, segue_core::Refusal); } } }
pin! { fn f(x: &segue_core::Verdict) { match *x { segue_core::Verdict::Same { .. } => {} segue_core::Verdict::Rewrite { .. } => {} segue_core::Verdict::Refuse { .. } => {} } } }
pin! { const fn f<'this>(a0: &'this segue_core::Verdict) -> &'static str { <segue_core::Verdict>::label(a0) } }
pin! { fn f(x: segue_core::Verdict) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::buffer as _; }
pin! { use segue_core::buffer::reserve_sparingly as _; }
pin! { fn f(a0: &mut bytes::BytesMut, a1: usize) { segue_core::buffer::reserve_sparingly(a0, a1) } }
pin! { use segue_core::buffer::shrink as _; }
pin! { fn f(a0: &mut bytes::BytesMut) { segue_core::buffer::shrink(a0) } }
pin! { use segue_core::buffer::take as _; }
pin! { fn f(a0: &mut bytes::BytesMut) -> bytes::BytesMut { segue_core::buffer::take(a0) } }
pin! { use segue_core::buffer::used_bytes as _; }
pin! { fn f(a0: &bytes::BytesMut) -> usize { segue_core::buffer::used_bytes(a0) } }
pin! { use segue_core::capabilities as _; }
pin! { use segue_core::capabilities::Capabilities as _; }
pin! { fn f(x: Is<segue_core::capabilities::Capabilities>) -> Is<segue_core::Capabilities> { x } }
pin! { use segue_core::capabilities::Capability as _; }
pin! { fn f(x: Is<segue_core::capabilities::Capability>) -> Is<segue_core::Capability> { x } }
pin! { use segue_core::capabilities::Fact as _; }
pin! { fn f(x: Is<segue_core::capabilities::Fact>) -> Is<segue_core::Fact> { x } }
pin! { use segue_core::capabilities::Module as _; }
pin! { fn f(x: Is<segue_core::capabilities::Module>) -> Is<segue_core::Module> { x } }
pin! { use segue_core::capabilities::Reply as _; }
pin! { fn f(x: Is<segue_core::capabilities::Reply>) -> Is<segue_core::Reply> { x } }
pin! { use segue_core::capabilities::Untold as _; }
pin! { fn f(x: Is<segue_core::capabilities::Untold>) -> Is<segue_core::Untold> { x } }
pin! { use segue_core::capabilities::includes as _; }
pin! { const fn f(a0: u64, a1: u64) -> bool { segue_core::capabilities::includes(a0, a1) } }
pin! { use segue_core::carry as _; }
pin! { use segue_core::carry::Carrier as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send where Other: segue_core::carry::Carrier { x } }
pin! { fn f(x: &dyn segue_core::carry::Carrier) {  } }
pin! { struct Own<T>(T); impl<Other> segue_core::carry::Carrier for Own<Other> where Other: segue_core::carry::Carrier, Self: std::marker::Send { fn feed(self: &mut Self, _: segue_core::Side, _: &[u8], _: std::time::Duration, _: &mut segue_core::carry::Output) -> usize { loop {} } fn set_pace(self: &mut Self, _: segue_core::carry::Pace) { loop {} } fn standing(self: &Self) -> segue_core::carry::Standing { loop {} } fn is_listening(self: &Self) -> bool { loop {} } fn flush(self: &mut Self, _: &mut segue_core::carry::Output) { loop {} } fn detach(self: &mut Self) { loop {} } fn attach(self: &mut Self, _: std::option::Option<&segue_core::Release>, _: std::time::Duration, _: &mut segue_core::carry::Output) { loop {} } fn held_bytes(self: &Self) -> usize { loop {} } } }
pin! { struct Own<T>(T); impl<Other> segue_core::carry::Carrier for Own<Other> where Other: segue_core::carry::Carrier, Self: std::marker::Send { fn feed(self: &mut Self, _: segue_core::Side, _: &[u8], _: std::time::Duration, _: &mut segue_core::carry::Output) -> usize { loop {} } fn set_pace(self: &mut Self, _: segue_core::carry::Pace) { loop {} } fn standing(self: &Self) -> segue_core::carry::Standing { loop {} } fn is_listening(self: &Self) -> bool { loop {} } fn flush(self: &mut Self, _: &mut segue_core::carry::Output) { loop {} } fn detach(self: &mut Self) { loop {} } fn attach(self: &mut Self, _: std::option::Option<&segue_core::Release>, _: std::time::Duration, _: &mut segue_core::carry::Output) { loop {} } fn held_bytes(self: &Self) -> usize { loop {} } fn stand_in(self: &mut Self) { loop {} } fn is_probe(self: &Self) -> bool { loop {} } fn share(self: &mut Self, _: std::sync::Arc<dyn segue_core::carry::Memory>) { loop {} } fn is_subscribed(self: &Self) -> bool { loop {} } fn obstacle(self: &Self) -> &'static str { loop {} } fn replay(self: &Self, _: segue_core::carry::Part) -> std::option::Option<segue_core::carry::Replay> { loop {} } fn withdrawal(self: &Self) -> std::option::Option<segue_core::carry::Replay> { loop {} } fn quiet_mark(self: &Self) -> std::option::Option<u64> { loop {} } fn attach_standby(self: &mut Self, _: segue_core::carry::Part, _: std::option::Option<&segue_core::Release>, _: std::time::Duration, _: &mut segue_core::carry::Output) { loop {} } } }
pin! { use segue_core::carry::Confirmations as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send where Other: segue_core::carry::Confirmations { x } }
pin! { fn f(x: &dyn segue_core::carry::Confirmations) {  } }
pin! { struct Own<T>(T); impl<Other> segue_core::carry::Confirmations for Own<Other> where Other: segue_core::carry::Confirmations, Self: std::marker::Send { fn feed(self: &mut Self, _: &[u8]) -> std::result::Result<usize, std::string::String> { loop {} } fn is_complete(self: &Self) -> bool { loop {} } } }
pin! { use segue_core::carry::Cursor as _; }
pin! { fn f(x: &segue_core::carry::Cursor) { if let segue_core::carry::Cursor { key: a0, position: a1 } = x { is!(a0, std::option::Option<bytes::Bytes>); is!(a1, u64); } } }
pin! { fn f(x: segue_core::carry::Cursor) -> impl std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash { x } }
pin! { use segue_core::carry::Memory as _; }
pin! { fn f<Other>(x: Other) -> impl std::marker::Send + std::marker::Sync where Other: segue_core::carry::Memory { x } }
pin! { fn f(x: &dyn segue_core::carry::Memory) {  } }
pin! { struct Own<T>(T); impl<Other> segue_core::carry::Memory for Own<Other> where Other: segue_core::carry::Memory, Self: std::marker::Send + std::marker::Sync { fn origin(self: &Self, _: &segue_core::carry::Cursor) -> segue_core::carry::Origin { loop {} } fn record_scan(self: &Self, _: std::option::Option<&segue_core::carry::Cursor>, _: std::option::Option<&segue_core::carry::Cursor>) { loop {} } fn record_call(self: &Self, _: &[u8]) { loop {} } } }
pin! { use segue_core::carry::Origin as _; }
pin! { fn f(x: &segue_core::carry::Origin) { if let segue_core::carry::Origin::ThisMaster = x { } } }
pin! { fn f(x: &segue_core::carry::Origin) { if let segue_core::carry::Origin::EarlierMaster = x { } } }
pin! { fn f(x: &segue_core::carry::Origin) { if let segue_core::carry::Origin::Unknown = x { } } }
pin! { fn f(x: &segue_core::carry::Origin) { match *x { segue_core::carry::Origin::ThisMaster { .. } => {} segue_core::carry::Origin::EarlierMaster { .. } => {} segue_core::carry::Origin::Unknown { .. } => {} } } }
pin! { fn f(x: segue_core::carry::Origin) -> impl std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::carry::Output as _; }
pin! { fn f(x: &segue_core::carry::Output) { if let segue_core::carry::Output { to_client: a0, to_server: a1, scripts: a2 } = x { is!(a0, std::vec::Vec<u8>); is!(a1, std::vec::Vec<u8>); is!(a2, std::vec::Vec<segue_core::carry::Script>); } } }
pin! { fn f(x: segue_core::carry::Output) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { use segue_core::carry::PROBE_CLIENT as _; }
pin! { const _: &str = segue_core::carry::PROBE_CLIENT; }
pin! { use segue_core::carry::Pace as _; }
pin! { fn f(x: &segue_core::carry::Pace) { if let segue_core::carry::Pace::Normal = x { } } }
pin! { fn f(x: &segue_core::carry::Pace) { if let segue_core::carry::Pace::Urgent = x { } } }
pin! { fn f(x: &segue_core::carry::Pace) { if let segue_core::carry::Pace::Held = x { } } }
pin! { fn f(x: &segue_core::carry::Pace) { match *x { segue_core::carry::Pace::Normal { .. } => {} segue_core::carry::Pace::Urgent { .. } => {} segue_core::carry::Pace::Held { .. } => {} } } }
pin! { fn f(x: segue_core::carry::Pace) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::carry::Part as _; }
pin! { fn f(x: &segue_core::carry::Part) { if let segue_core::carry::Part::Settings = x { } } }
pin! { fn f(x: &segue_core::carry::Part) { if let segue_core::carry::Part::Subscriptions = x { } } }
pin! { fn f(x: &segue_core::carry::Part) { match *x { segue_core::carry::Part::Settings { .. } => {} segue_core::carry::Part::Subscriptions { .. } => {} } } }
pin! { fn f(x: segue_core::carry::Part) -> impl std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord { x } }
pin! { use segue_core::carry::Replay as _; }
pin! { fn f(x: &segue_core::carry::Replay) { if let segue_core::carry::Replay { commands: a0, replies: a1 } = x { is!(a0, std::vec::Vec<u8>); is!(a1, std::boxed::Box<dyn segue_core::carry::Confirmations>); } } }
pin! { use segue_core::carry::Script as _; }
pin! { fn f(x: &segue_core::carry::Script) { if let segue_core::carry::Script::Loaded(a0) = x { is!(a0, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::carry::Script) { if let segue_core::carry::Script::Evaluated(a0) = x { is!(a0, bytes::Bytes); } } }
pin! { fn f(x: &segue_core::carry::Script) { if let segue_core::carry::Script::Flushed = x { } } }
pin! { fn f(x: &segue_core::carry::Script) { match *x { segue_core::carry::Script::Loaded { .. } => {} segue_core::carry::Script::Evaluated { .. } => {} segue_core::carry::Script::Flushed { .. } => {} } } }
pin! { fn f(x: segue_core::carry::Script) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::carry::Standing as _; }
pin! { fn f(x: &segue_core::carry::Standing) { if let segue_core::carry::Standing::Busy = x { } } }
pin! { fn f(x: &segue_core::carry::Standing) { if let segue_core::carry::Standing::Blocked = x { } } }
pin! { fn f(x: &segue_core::carry::Standing) { if let segue_core::carry::Standing::Idle = x { } } }
pin! { fn f(x: &segue_core::carry::Standing) { if let segue_core::carry::Standing::Detached = x { } } }
pin! { fn f(x: &segue_core::carry::Standing) { if let segue_core::carry::Standing::Bound = x { } } }
pin! { fn f(x: &segue_core::carry::Standing) { if let segue_core::carry::Standing::Foreign = x { } } }
pin! { fn f(x: &segue_core::carry::Standing) { if let segue_core::carry::Standing::Broken(a0) = x { is!(a0, &'static str); } } }
pin! { fn f(x: &segue_core::carry::Standing) { match *x { segue_core::carry::Standing::Busy { .. } => {} segue_core::carry::Standing::Blocked { .. } => {} segue_core::carry::Standing::Idle { .. } => {} segue_core::carry::Standing::Detached { .. } => {} segue_core::carry::Standing::Bound { .. } => {} segue_core::carry::Standing::Foreign { .. } => {} segue_core::carry::Standing::Broken { .. } => {} } } }
pin! { fn f(x: segue_core::carry::Standing) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::change as _; }
pin! { use segue_core::change::Change as _; }
pin! { fn f(x: Is<segue_core::change::Change>) -> Is<segue_core::Change> { x } }
pin! { use segue_core::change::LossKind as _; }
pin! { fn f(x: Is<segue_core::change::LossKind>) -> Is<segue_core::LossKind> { x } }
pin! { use segue_core::change::Part as _; }
pin! { fn f(x: Is<segue_core::change::Part>) -> Is<segue_core::Part> { x } }
pin! { use segue_core::effect as _; }
pin! { use segue_core::effect::Answer as _; }
pin! { fn f(x: Is<segue_core::effect::Answer>) -> Is<segue_core::Answer> { x } }
pin! { use segue_core::effect::CommandNames as _; }
pin! { fn f(x: Is<segue_core::effect::CommandNames>) -> Is<std::result::Result<std::vec::Vec<std::option::Option<std::string::String>>, std::string::String>> { x } }
pin! { use segue_core::effect::Content as _; }
pin! { fn f(x: Is<segue_core::effect::Content>) -> Is<segue_core::Content> { x } }
pin! { use segue_core::effect::Effect as _; }
pin! { fn f(x: Is<segue_core::effect::Effect>) -> Is<segue_core::Effect> { x } }
pin! { use segue_core::effect::Effects as _; }
pin! { fn f(x: Is<segue_core::effect::Effects>) -> Is<segue_core::Effects> { x } }
pin! { use segue_core::effect::End as _; }
pin! { fn f(x: Is<segue_core::effect::End>) -> Is<segue_core::End> { x } }
pin! { use segue_core::effect::Held as _; }
pin! { fn f(x: Is<segue_core::effect::Held>) -> Is<segue_core::Held> { x } }
pin! { use segue_core::effect::Note as _; }
pin! { fn f(x: Is<segue_core::effect::Note>) -> Is<segue_core::Note> { x } }
pin! { use segue_core::effect::PeerName as _; }
pin! { fn f(x: Is<segue_core::effect::PeerName>) -> Is<std::sync::Arc<str>> { x } }
pin! { use segue_core::effect::Question as _; }
pin! { fn f(x: Is<segue_core::effect::Question>) -> Is<segue_core::Question> { x } }
pin! { use segue_core::effect::RoleMessage as _; }
pin! { fn f(x: Is<segue_core::effect::RoleMessage>) -> Is<segue_core::RoleMessage> { x } }
pin! { use segue_core::effect::Shadowed as _; }
pin! { fn f(x: Is<segue_core::effect::Shadowed>) -> Is<segue_core::Shadowed> { x } }
pin! { use segue_core::effect::StreamKey as _; }
pin! { fn f(x: Is<segue_core::effect::StreamKey>) -> Is<segue_core::StreamKey> { x } }
pin! { use segue_core::fault as _; }
pin! { use segue_core::fault::Fault as _; }
pin! { fn f(x: Is<segue_core::fault::Fault>) -> Is<segue_core::Fault> { x } }
pin! { use segue_core::fault::FaultKind as _; }
pin! { fn f(x: Is<segue_core::fault::FaultKind>) -> Is<segue_core::FaultKind> { x } }
pin! { use segue_core::fault::Refusal as _; }
pin! { fn f(x: Is<segue_core::fault::Refusal>) -> Is<segue_core::Refusal> { x } }
pin! { use segue_core::limits as _; }
pin! { use segue_core::limits::Limits as _; }
pin! { fn f(x: Is<segue_core::limits::Limits>) -> Is<segue_core::Limits> { x } }
pin! { use segue_core::loss as _; }
pin! { use segue_core::loss::Grade as _; }
pin! { fn f(x: Is<segue_core::loss::Grade>) -> Is<segue_core::Grade> { x } }
pin! { use segue_core::loss::Loss as _; }
pin! { fn f(x: Is<segue_core::loss::Loss>) -> Is<segue_core::Loss> { x } }
pin! { use segue_core::loss::LossPolicy as _; }
pin! { fn f(x: Is<segue_core::loss::LossPolicy>) -> Is<segue_core::LossPolicy> { x } }
pin! { use segue_core::protocol as _; }
pin! { use segue_core::protocol::Flow as _; }
pin! { fn f(x: Is<segue_core::protocol::Flow>) -> Is<segue_core::Flow> { x } }
pin! { use segue_core::protocol::Hints as _; }
pin! { fn f(x: Is<segue_core::protocol::Hints>) -> Is<segue_core::Hints> { x } }
pin! { use segue_core::protocol::Mode as _; }
pin! { fn f(x: Is<segue_core::protocol::Mode>) -> Is<segue_core::Mode> { x } }
pin! { use segue_core::protocol::PeerSettings as _; }
pin! { fn f(x: Is<segue_core::protocol::PeerSettings>) -> Is<segue_core::PeerSettings> { x } }
pin! { use segue_core::protocol::Protocol as _; }
pin! { use segue_core::protocol::SecondConnection as _; }
pin! { fn f(x: Is<segue_core::protocol::SecondConnection>) -> Is<segue_core::SecondConnection> { x } }
pin! { use segue_core::protocol::Session as _; }
pin! { use segue_core::protocol::StreamPosition as _; }
pin! { fn f(x: Is<segue_core::protocol::StreamPosition>) -> Is<segue_core::StreamPosition> { x } }
pin! { use segue_core::protocol::UnknownSetting as _; }
pin! { fn f(x: Is<segue_core::protocol::UnknownSetting>) -> Is<segue_core::UnknownSetting> { x } }
pin! { use segue_core::release as _; }
pin! { use segue_core::release::ParseReleaseError as _; }
pin! { fn f(x: Is<segue_core::release::ParseReleaseError>) -> Is<segue_core::ParseReleaseError> { x } }
pin! { use segue_core::release::Release as _; }
pin! { fn f(x: Is<segue_core::release::Release>) -> Is<segue_core::Release> { x } }
pin! { use segue_core::release::Verdict as _; }
pin! { fn f(x: Is<segue_core::release::Verdict>) -> Is<segue_core::Verdict> { x } }
pin! { use segue_core::tap as _; }
pin! { use segue_core::tap::Excerpt as _; }
pin! { fn f(x: &segue_core::tap::Excerpt) { if let segue_core::tap::Excerpt { .. } = x { } } }
pin! { fn f() { is!(&<segue_core::tap::Excerpt>::BYTES_MAX, usize); } }
pin! { fn f(a0: &[u8]) -> segue_core::tap::Excerpt { <segue_core::tap::Excerpt>::new(a0) } }
pin! { fn f(x: segue_core::tap::Excerpt) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_core::tap::TappedMessage as _; }
pin! { fn f(x: Is<segue_core::tap::TappedMessage>) -> Is<segue_core::TappedMessage> { x } }
pin! { use segue_core::tap::TappedWord as _; }
pin! { fn f(x: Is<segue_core::tap::TappedWord>) -> Is<segue_core::TappedWord> { x } }
pin! { use segue_described::Decoded as _; }
pin! { fn f(x: &segue_described::Decoded) { if let segue_described::Decoded { from: a0, position: a1, bytes: a2, release: a3, release_number: a4, request: a5, name: a6, part: a7, value: a8, remarks: a9, raw: a10 } = x { is!(a0, segue_core::Side); is!(a1, u64); is!(a2, usize); is!(a3, segue_core::Release); is!(a4, i128); is!(a5, i128); is!(a6, &'static str); is!(a7, std::option::Option<std::string::String>); is!(a8, segue_described::Value); is!(a9, std::vec::Vec<segue_described::Remark>); is!(a10, std::vec::Vec<u8>); } } }
pin! { fn f(x: segue_described::Decoded) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq { x } }
pin! { use segue_described::Decoder as _; }
pin! { fn f<'a>(x: &segue_described::Decoder<'a>) { if let segue_described::Decoder { .. } = x { } } }
pin! { fn f<'a>(a0: &'a segue_described::Described, a1: [std::option::Option<&segue_core::Release>; 2]) -> segue_described::Decoder<'a> { <segue_described::Decoder<'a>>::new(a0, a1) } }
pin! { fn f<'a>(a0: segue_described::Decoder<'a>) -> segue_described::Decoder<'a> { <segue_described::Decoder<'a>>::hiding_secrets(a0) } }
pin! { fn f<'a, 'this>(a0: &'this mut segue_described::Decoder<'a>, a1: segue_core::Side, a2: &[u8]) -> std::result::Result<std::vec::Vec<segue_described::Decoded>, std::string::String> { <segue_described::Decoder<'a>>::feed(a0, a1, a2) } }
pin! { fn f<'a, 'this>(a0: &'this segue_described::Decoder<'a>, a1: segue_core::Side) -> usize { <segue_described::Decoder<'a>>::rest(a0, a1) } }
pin! { fn f<'a, 'this>(a0: &'this segue_described::Decoder<'a>, a1: segue_core::Side, a2: &[u8], a3: &[usize]) -> std::option::Option<usize> { <segue_described::Decoder<'a>>::first_boundary(a0, a1, a2, a3) } }
pin! { fn f<'a>(x: segue_described::Decoder<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue_described::Described as _; }
pin! { fn f(x: &segue_described::Described) { if let segue_described::Described { .. } = x { } } }
pin! { fn f(a0: segue_described::Described, a1: &str) -> segue_described::Described { <segue_described::Described>::named(a0, a1) } }
pin! { fn f(a0: segue_described::Described) -> segue_described::Described { <segue_described::Described>::without_fast_paths(a0) } }
pin! { fn f(a0: &str, a1: &str) -> std::result::Result<segue_described::Described, std::vec::Vec<segue_described::Diagnostic>> { <segue_described::Described>::read(a0, a1) } }
pin! { fn f(x: segue_described::Described) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + segue_core::Protocol { x } }
pin! { use segue_described::Diagnostic as _; }
pin! { fn f(x: &segue_described::Diagnostic) { if let segue_described::Diagnostic { place: a0, message: a1, mend: a2, file: a3, source: a4 } = x { is!(a0, segue_described::Place); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::string::String); is!(a4, std::string::String); } } }
pin! { fn f(x: segue_described::Diagnostic) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::fmt::Display { x } }
pin! { use segue_described::Difference as _; }
pin! { fn f(x: &segue_described::Difference) { if let segue_described::Difference::Missing(a0) = x { is!(a0, segue_core::Release); } } }
pin! { fn f(x: &segue_described::Difference) { if let segue_described::Difference::Form { release: a0, what: a1 } = x { is!(a0, segue_core::Release); is!(a1, std::string::String); } } }
pin! { fn f(x: &segue_described::Difference) { if let segue_described::Difference::Translation { from: a0, to: a1, message: a2, before: a3, now: a4 } = x { is!(a0, segue_core::Release); is!(a1, segue_core::Release); is!(a2, std::string::String); is!(a3, std::string::String); is!(a4, std::string::String); } } }
pin! { fn f(x: &segue_described::Difference) { match *x { segue_described::Difference::Missing { .. } => {} segue_described::Difference::Form { .. } => {} segue_described::Difference::Translation { .. } => {} } } }
pin! { fn f(x: segue_described::Difference) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue_described::KeySeed as _; }
pin! { fn f(x: &segue_described::KeySeed) { if let segue_described::KeySeed(a0) = x { is!(a0, u64); } } }
pin! { fn f(x: segue_described::KeySeed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::hash::BuildHasher { x } }
pin! { use segue_described::Place as _; }
pin! { fn f(x: &segue_described::Place) { if let segue_described::Place { line: a0, column: a1 } = x { is!(a0, usize); is!(a1, usize); } } }
pin! { fn f(x: segue_described::Place) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord { x } }
pin! { use segue_described::Remark as _; }
pin! { fn f(x: &segue_described::Remark) { if let segue_described::Remark::WrongChecksum { field: a0, sent: a1, computed: a2 } = x { is!(a0, std::string::String); is!(a1, u64); is!(a2, u64); } } }
pin! { fn f(x: &segue_described::Remark) { if let segue_described::Remark::Undescribed { field: a0, bytes: a1 } = x { is!(a0, std::string::String); is!(a1, std::vec::Vec<u8>); } } }
pin! { fn f(x: &segue_described::Remark) { match *x { segue_described::Remark::WrongChecksum { .. } => {} segue_described::Remark::Undescribed { .. } => {} } } }
pin! { fn f(x: segue_described::Remark) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue_described::ShownChange as _; }
pin! { fn f(x: &segue_described::ShownChange) { if let segue_described::ShownChange { what: a0, loss: a1, is_refused: a2 } = x { is!(a0, std::string::String); is!(a1, std::option::Option<(&'static str, segue_core::Grade)>); is!(a2, bool); } } }
pin! { fn f(x: segue_described::ShownChange) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue_described::ShownMessage as _; }
pin! { fn f(x: &segue_described::ShownMessage) { if let segue_described::ShownMessage { name: a0, from: a1, changes: a2 } = x { is!(a0, std::string::String); is!(a1, std::vec::Vec<segue_core::Side>); is!(a2, std::vec::Vec<segue_described::ShownChange>); } } }
pin! { fn f(x: segue_described::ShownMessage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_described::Value as _; }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::Number(a0) = x { is!(a0, i128); } } }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::Named(a0, a1) = x { is!(a0, i128); is!(a1, &'static str); } } }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::Fraction(a0) = x { is!(a0, f64); } } }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::Text(a0) = x { is!(a0, std::string::String); } } }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::Bytes(a0) = x { is!(a0, std::vec::Vec<u8>); } } }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::List(a0) = x { is!(a0, std::vec::Vec<segue_described::Value>); } } }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::Secret(a0) = x { is!(a0, std::boxed::Box<segue_described::Value>); } } }
pin! { fn f(x: &segue_described::Value) { if let segue_described::Value::Part(a0) = x { is!(a0, std::vec::Vec<(std::string::String, segue_described::Value)>); } } }
pin! { fn f(x: &segue_described::Value) { match *x { segue_described::Value::Number { .. } => {} segue_described::Value::Named { .. } => {} segue_described::Value::Fraction { .. } => {} segue_described::Value::Text { .. } => {} segue_described::Value::Bytes { .. } => {} segue_described::Value::List { .. } => {} segue_described::Value::Secret { .. } => {} segue_described::Value::Part { .. } => {} } } }
pin! { fn f<'this>(a0: &'this segue_described::Value, a1: &str) -> std::option::Option<&'this segue_described::Value> { <segue_described::Value>::get(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_described::Value) -> std::string::String { <segue_described::Value>::to_json(a0) } }
pin! { fn f(x: segue_described::Value) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::fmt::Display { x } }
pin! { use segue_described::diff as _; }
pin! { fn f(a0: &segue_described::Described, a1: &segue_described::Described) -> std::vec::Vec<segue_described::Difference> { segue_described::diff(a0, a1) } }
pin! { use segue_described::fuzz as _; }
pin! { fn f(a0: &[u8]) { segue_described::fuzz(a0) } }
pin! { use segue_described::show as _; }
pin! { fn f(a0: &segue_described::Described, a1: &segue_core::Release, a2: &segue_core::Release) -> std::option::Option<std::vec::Vec<segue_described::ShownMessage>> { segue_described::show(a0, a1, a2) } }
pin! { use segue_passthrough::Passthrough as _; }
pin! { fn f(x: &segue_passthrough::Passthrough) { if let segue_passthrough::Passthrough = x { } } }
pin! { fn f(x: segue_passthrough::Passthrough) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default + segue_core::Protocol { x } }
pin! { use segue_redis::JSON_CAVEAT as _; }
pin! { const _: &str = segue_redis::JSON_CAVEAT; }
pin! { use segue_redis::JSON_INCREMENT as _; }
pin! { const _: &str = segue_redis::JSON_INCREMENT; }
pin! { use segue_redis::Redis as _; }
pin! { fn f(x: &segue_redis::Redis) { if let segue_redis::Redis = x { } } }
pin! { fn f(x: segue_redis::Redis) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default + segue_core::Protocol { x } }
pin! { use segue_redis::SharedModules as _; }
pin! { fn f(x: &segue_redis::SharedModules) { if let segue_redis::SharedModules::All = x { } } }
pin! { fn f(x: &segue_redis::SharedModules) { if let segue_redis::SharedModules::Named(a0) = x { is!(a0, std::vec::Vec<std::string::String>); } } }
pin! { fn f(x: &segue_redis::SharedModules) { match *x { segue_redis::SharedModules::All { .. } => {} segue_redis::SharedModules::Named { .. } => {} } } }
pin! { fn f(x: segue_redis::SharedModules) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::default::Default { x } }
pin! { use segue_redis::TargetStore as _; }
pin! { fn f(x: &segue_redis::TargetStore) { if let segue_redis::TargetStore { modules: a0, databases: a1, renamed: a2 } = x { is!(a0, segue_redis::SharedModules); is!(a1, std::option::Option<u64>); is!(a2, std::vec::Vec<(std::string::String, std::string::String)>); } } }
pin! { fn f<'this>(a0: &'this segue_redis::TargetStore, a1: &mut segue_redis::rdb::Target) { <segue_redis::TargetStore>::add_to(a0, a1) } }
pin! { fn f(x: segue_redis::TargetStore) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof as _; }
pin! { use segue_redis::aof::Ending as _; }
pin! { fn f(x: &segue_redis::aof::Ending) { if let segue_redis::aof::Ending::Whole = x { } } }
pin! { fn f(x: &segue_redis::aof::Ending) { if let segue_redis::aof::Ending::CutOff(a0) = x { is!(a0, segue_redis::aof::Kept); } } }
pin! { fn f(x: &segue_redis::aof::Ending) { match *x { segue_redis::aof::Ending::Whole { .. } => {} segue_redis::aof::Ending::CutOff { .. } => {} } } }
pin! { fn f(x: segue_redis::aof::Ending) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof::File as _; }
pin! { fn f(x: &segue_redis::aof::File) { if let segue_redis::aof::File { name: a0, sequence: a1, kind: a2 } = x { is!(a0, std::vec::Vec<u8>); is!(a1, i64); is!(a2, segue_redis::aof::FileKind); } } }
pin! { fn f(x: segue_redis::aof::File) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof::FileKind as _; }
pin! { fn f(x: &segue_redis::aof::FileKind) { if let segue_redis::aof::FileKind::Base = x { } } }
pin! { fn f(x: &segue_redis::aof::FileKind) { if let segue_redis::aof::FileKind::Increment = x { } } }
pin! { fn f(x: &segue_redis::aof::FileKind) { if let segue_redis::aof::FileKind::History = x { } } }
pin! { fn f(x: &segue_redis::aof::FileKind) { match *x { segue_redis::aof::FileKind::Base { .. } => {} segue_redis::aof::FileKind::Increment { .. } => {} segue_redis::aof::FileKind::History { .. } => {} } } }
pin! { fn f(x: segue_redis::aof::FileKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof::Kept as _; }
pin! { fn f(x: &segue_redis::aof::Kept) { if let segue_redis::aof::Kept { read_bytes: a0, written_bytes: a1 } = x { is!(a0, u64); is!(a1, u64); } } }
pin! { fn f(x: segue_redis::aof::Kept) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof::Layout as _; }
pin! { fn f(x: &segue_redis::aof::Layout) { if let segue_redis::aof::Layout::File = x { } } }
pin! { fn f(x: &segue_redis::aof::Layout) { if let segue_redis::aof::Layout::Folder = x { } } }
pin! { fn f(x: &segue_redis::aof::Layout) { match *x { segue_redis::aof::Layout::File { .. } => {} segue_redis::aof::Layout::Folder { .. } => {} } } }
pin! { fn f(x: segue_redis::aof::Layout) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof::Manifest as _; }
pin! { fn f(x: &segue_redis::aof::Manifest) { if let segue_redis::aof::Manifest { .. } = x { } } }
pin! { fn f() { is!(&<segue_redis::aof::Manifest>::FILES_MAX, usize); } }
pin! { fn f() { is!(&<segue_redis::aof::Manifest>::BYTES_MAX, usize); } }
pin! { fn f(a0: &[u8]) -> std::result::Result<segue_redis::aof::Manifest, segue_core::FaultKind> { <segue_redis::aof::Manifest>::parse(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::aof::Manifest) -> impl std::iter::Iterator<Item = &'this segue_redis::aof::File> { <segue_redis::aof::Manifest>::loaded(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::aof::Manifest) -> std::string::String { <segue_redis::aof::Manifest>::text(a0) } }
pin! { fn f(x: segue_redis::aof::Manifest) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof::Rewriter as _; }
pin! { fn f(x: &segue_redis::aof::Rewriter) { if let segue_redis::aof::Rewriter { .. } = x { } } }
pin! { fn f(a0: &segue_core::Release, a1: &segue_core::Release, a2: segue_core::LossPolicy, a3: segue_core::Limits) -> std::option::Option<segue_redis::aof::Rewriter> { <segue_redis::aof::Rewriter>::new(a0, a1, a2, a3) } }
pin! { fn f(a0: segue_redis::aof::Rewriter, a1: &segue_redis::TargetStore) -> segue_redis::aof::Rewriter { <segue_redis::aof::Rewriter>::for_store(a0, a1) } }
pin! { fn f(a0: segue_redis::aof::Rewriter, a1: &[std::string::String]) -> segue_redis::aof::Rewriter { <segue_redis::aof::Rewriter>::without_module_types(a0, a1) } }
pin! { fn f(a0: segue_redis::aof::Rewriter, a1: bool) -> segue_redis::aof::Rewriter { <segue_redis::aof::Rewriter>::with_json_module(a0, a1) } }
pin! { fn f(a0: segue_redis::aof::Rewriter) -> segue_redis::aof::Rewriter { <segue_redis::aof::Rewriter>::with_targets_meanings(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::aof::Rewriter) -> segue_redis::rdb::Content { <segue_redis::aof::Rewriter>::content(a0) } }
pin! { const fn f<'this>(a0: &'this segue_redis::aof::Rewriter) -> std::option::Option<&'static str> { <segue_redis::aof::Rewriter>::caveat(a0) } }
pin! { fn f(a0: segue_redis::aof::Rewriter) -> segue_redis::aof::Rewriter { <segue_redis::aof::Rewriter>::or_rdb(a0) } }
pin! { const fn f<'this>(a0: &'this segue_redis::aof::Rewriter) -> u64 { <segue_redis::aof::Rewriter>::ignored_bytes(a0) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::aof::Rewriter, a1: &mut bytes::BytesMut, a2: &mut bytes::BytesMut, a3: &mut std::vec::Vec<segue_core::Loss>) -> std::result::Result<(), segue_core::FaultKind> { <segue_redis::aof::Rewriter>::feed(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::aof::Rewriter, a1: &[u8]) -> std::result::Result<segue_redis::aof::Ending, segue_core::FaultKind> { <segue_redis::aof::Rewriter>::end_file(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::aof::Rewriter) { <segue_redis::aof::Rewriter>::leave_file(a0) } }
pin! { const fn f<'this>(a0: &'this segue_redis::aof::Rewriter) -> u64 { <segue_redis::aof::Rewriter>::highest_database(a0) } }
pin! { const fn f<'this>(a0: &'this segue_redis::aof::Rewriter) -> u64 { <segue_redis::aof::Rewriter>::position(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::aof::Rewriter) -> segue_redis::aof::Whole { <segue_redis::aof::Rewriter>::whole(a0) } }
pin! { fn f(x: segue_redis::aof::Rewriter) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue_redis::aof::Whole as _; }
pin! { fn f(x: &segue_redis::aof::Whole) { if let segue_redis::aof::Whole { bytes: a0, keys: a1, is_in_snapshot: a2, .. } = x { is!(a0, u64); is!(a1, u64); is!(a2, bool); } } }
pin! { fn f(x: segue_redis::aof::Whole) -> impl std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::aof::begins_commands as _; }
pin! { const fn f(a0: u8) -> bool { segue_redis::aof::begins_commands(a0) } }
pin! { use segue_redis::aof::fuzz as _; }
pin! { fn f(a0: &[u8]) { segue_redis::aof::fuzz(a0) } }
pin! { use segue_redis::aof::layout as _; }
pin! { fn f(a0: &segue_core::Release) -> std::option::Option<segue_redis::aof::Layout> { segue_redis::aof::layout(a0) } }
pin! { use segue_redis::capabilities as _; }
pin! { use segue_redis::capabilities::CAPABILITIES as _; }
pin! { fn f() { is!(&segue_redis::capabilities::CAPABILITIES, [segue_redis::capabilities::Entry; 3]); } }
pin! { use segue_redis::capabilities::CLUSTER as _; }
pin! { const _: &str = segue_redis::capabilities::CLUSTER; }
pin! { use segue_redis::capabilities::DATABASES as _; }
pin! { const _: &str = segue_redis::capabilities::DATABASES; }
pin! { use segue_redis::capabilities::Entry as _; }
pin! { fn f(x: &segue_redis::capabilities::Entry) { if let segue_redis::capabilities::Entry { asked: a0, .. } = x { is!(a0, segue_core::Capability); } } }
pin! { fn f(x: segue_redis::capabilities::Entry) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue_redis::capabilities::MODULES as _; }
pin! { const _: &str = segue_redis::capabilities::MODULES; }
pin! { use segue_redis::capabilities::asked as _; }
pin! { fn f() -> std::vec::Vec<&'static segue_core::Capability> { segue_redis::capabilities::asked() } }
pin! { use segue_redis::capabilities::causes as _; }
pin! { fn f() { let _: fn(&/* private */ _, &segue_core::Loss) -> bool = segue_redis::capabilities::causes; } }
pin! { use segue_redis::capabilities::lacks_anything as _; }
pin! { fn f() { let _: fn(&/* private */ _) -> bool = segue_redis::capabilities::lacks_anything; } }
pin! { use segue_redis::carry as _; }
pin! { use segue_redis::carry::COUNTERS_KEY as _; }
pin! { const _: &str = segue_redis::carry::COUNTERS_KEY; }
pin! { use segue_redis::carry::PROBE_KEY as _; }
pin! { const _: &str = segue_redis::carry::PROBE_KEY; }
pin! { use segue_redis::carry::SWITCH_SESSION as _; }
pin! { const _: &str = segue_redis::carry::SWITCH_SESSION; }
pin! { use segue_redis::carry::fuzz as _; }
pin! { fn f(a0: &[u8]) { segue_redis::carry::fuzz(a0) } }
pin! { use segue_redis::carry::is_blocking as _; }
pin! { fn f(a0: &str) -> bool { segue_redis::carry::is_blocking(a0) } }
pin! { use segue_redis::carry::is_followed as _; }
pin! { fn f(a0: &[&str]) -> bool { segue_redis::carry::is_followed(a0) } }
pin! { use segue_redis::fuzz as _; }
pin! { fn f(a0: &[u8]) { segue_redis::fuzz(a0) } }
pin! { use segue_redis::fuzz_bus as _; }
pin! { fn f(a0: &[u8]) { segue_redis::fuzz_bus(a0) } }
pin! { use segue_redis::rdb as _; }
pin! { use segue_redis::rdb::Content as _; }
pin! { fn f(x: &segue_redis::rdb::Content) { if let segue_redis::rdb::Content { has_data: a0, is_changed: a1, module_types: a2 } = x { is!(a0, bool); is!(a1, bool); is!(a2, std::collections::BTreeSet<std::string::String>); } } }
pin! { fn f() { is!(&<segue_redis::rdb::Content>::MODULE_TYPES_MAX, usize); } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rdb::Content, a1: &[u8]) { <segue_redis::rdb::Content>::add_trailing_modules(a0, a1) } }
pin! { fn f(x: segue_redis::rdb::Content) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rdb::Headers as _; }
pin! { fn f(x: &segue_redis::rdb::Headers) { if let segue_redis::rdb::Headers { .. } = x { } } }
pin! { const fn f(a0: u16) -> segue_redis::rdb::Headers { <segue_redis::rdb::Headers>::redis(a0) } }
pin! { const fn f(a0: u16, a1: u16) -> segue_redis::rdb::Headers { <segue_redis::rdb::Headers>::valkey(a0, a1) } }
pin! { fn f(a0: segue_redis::rdb::Headers) -> u16 { <segue_redis::rdb::Headers>::written(a0) } }
pin! { fn f() { let _: fn(segue_redis::rdb::Headers) -> /* private */ _ = <segue_redis::rdb::Headers>::codes; } }
pin! { fn f(a0: segue_redis::rdb::Headers, a1: u16) -> bool { <segue_redis::rdb::Headers>::accept(a0, a1) } }
pin! { fn f(x: segue_redis::rdb::Headers) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rdb::ItemEnd as _; }
pin! { fn f(x: &segue_redis::rdb::ItemEnd) { if let segue_redis::rdb::ItemEnd { at: a0, code: a1, db: a2 } = x { is!(a0, usize); is!(a1, u8); is!(a2, std::option::Option<u64>); } } }
pin! { fn f(x: segue_redis::rdb::ItemEnd) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rdb::Payload as _; }
pin! { fn f(x: &segue_redis::rdb::Payload) { if let segue_redis::rdb::Payload::Same = x { } } }
pin! { fn f(x: &segue_redis::rdb::Payload) { if let segue_redis::rdb::Payload::Rewritten(a0, a1) = x { is!(a0, std::vec::Vec<u8>); is!(a1, std::vec::Vec<segue_core::Loss>); } } }
pin! { fn f(x: &segue_redis::rdb::Payload) { if let segue_redis::rdb::Payload::None(a0) = x { is!(a0, segue_core::Loss); } } }
pin! { fn f(x: &segue_redis::rdb::Payload) { match *x { segue_redis::rdb::Payload::Same { .. } => {} segue_redis::rdb::Payload::Rewritten { .. } => {} segue_redis::rdb::Payload::None { .. } => {} } } }
pin! { fn f(x: segue_redis::rdb::Payload) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rdb::Progress as _; }
pin! { fn f(x: &segue_redis::rdb::Progress) { if let segue_redis::rdb::Progress::More = x { } } }
pin! { fn f(x: &segue_redis::rdb::Progress) { if let segue_redis::rdb::Progress::Done = x { } } }
pin! { fn f(x: &segue_redis::rdb::Progress) { match *x { segue_redis::rdb::Progress::More { .. } => {} segue_redis::rdb::Progress::Done { .. } => {} } } }
pin! { fn f(x: segue_redis::rdb::Progress) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rdb::Rewriter as _; }
pin! { fn f(x: &segue_redis::rdb::Rewriter) { if let segue_redis::rdb::Rewriter { .. } = x { } } }
pin! { fn f(a0: segue_redis::rdb::Target, a1: segue_core::LossPolicy, a2: segue_core::Limits) -> segue_redis::rdb::Rewriter { <segue_redis::rdb::Rewriter>::new(a0, a1, a2) } }
pin! { const fn f<'this>(a0: &'this mut segue_redis::rdb::Rewriter) { <segue_redis::rdb::Rewriter>::check_only(a0) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rdb::Rewriter) -> &'this mut std::vec::Vec<segue_redis::rdb::ItemEnd> { <segue_redis::rdb::Rewriter>::item_ends(a0) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rdb::Rewriter, a1: &mut bytes::BytesMut, a2: &mut bytes::BytesMut, a3: &mut std::vec::Vec<segue_core::Loss>) -> std::result::Result<segue_redis::rdb::Progress, segue_core::FaultKind> { <segue_redis::rdb::Rewriter>::feed(a0, a1, a2, a3) } }
pin! { const fn f<'this>(a0: &'this segue_redis::rdb::Rewriter) -> &'this segue_redis::rdb::Content { <segue_redis::rdb::Rewriter>::content(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Rewriter) -> u64 { <segue_redis::rdb::Rewriter>::position(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Rewriter) -> u64 { <segue_redis::rdb::Rewriter>::emitted(a0) } }
pin! { const fn f<'this>(a0: &'this segue_redis::rdb::Rewriter) -> u64 { <segue_redis::rdb::Rewriter>::database(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Rewriter) -> usize { <segue_redis::rdb::Rewriter>::held_bytes(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Rewriter) -> std::result::Result<(), segue_core::FaultKind> { <segue_redis::rdb::Rewriter>::finish(a0) } }
pin! { fn f(x: segue_redis::rdb::Rewriter) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue_redis::rdb::TOKEN_BYTES_MAX as _; }
pin! { const _: usize = segue_redis::rdb::TOKEN_BYTES_MAX; }
pin! { use segue_redis::rdb::TYPE_MODULE_2 as _; }
pin! { const _: u8 = segue_redis::rdb::TYPE_MODULE_2; }
pin! { use segue_redis::rdb::Target as _; }
pin! { fn f(x: &segue_redis::rdb::Target) { if let segue_redis::rdb::Target { release: a0, level: a1, headers: a2, modules: a3, configuration: a4, missing_api: a5, lacks_lua: a6, is_pinned: a7, reads_original: a8 } = x { is!(a0, segue_core::Release); is!(a1, segue_redis::releases::StoreVersion); is!(a2, segue_redis::rdb::Headers); is!(a3, std::vec::Vec<&'static str>); is!(a4, /* private */ _); is!(a5, /* private */ _); is!(a6, bool); is!(a7, bool); is!(a8, bool); } } }
pin! { fn f(a0: segue_core::Release, a1: segue_redis::releases::StoreVersion, a2: segue_redis::rdb::Headers, a3: std::option::Option<segue_redis::releases::StoreVersion>) -> segue_redis::rdb::Target { <segue_redis::rdb::Target>::new(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: &[segue_core::Loss]) -> bool { <segue_redis::rdb::Target>::passes_in_spite_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target) -> bool { <segue_redis::rdb::Target>::gets_everything(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: &segue_core::Loss, a2: segue_core::LossPolicy) -> std::result::Result<(), segue_core::FaultKind> { <segue_redis::rdb::Target>::check_loss(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: u16) -> bool { <segue_redis::rdb::Target>::accepts(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: u16) -> u16 { <segue_redis::rdb::Target>::version_for(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: u8) -> bool { <segue_redis::rdb::Target>::loads_type(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: u8) -> bool { <segue_redis::rdb::Target>::loads_opcode(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: &str) -> bool { <segue_redis::rdb::Target>::loads_module(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: &str, a2: u64) -> bool { <segue_redis::rdb::Target>::loads_module_type(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: &[u8]) -> bool { <segue_redis::rdb::Target>::runs(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target) -> bool { <segue_redis::rdb::Target>::judges_libraries(a0) } }
pin! { fn f() { let _: fn(&segue_redis::rdb::Target, &/* private */ _) -> bool = <segue_redis::rdb::Target>::loads; } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: segue_redis::releases::StoreVersion) -> bool { <segue_redis::rdb::Target>::loses_values_of(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: &str) -> bool { <segue_redis::rdb::Target>::loses_type(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::Target, a1: segue_redis::releases::StoreVersion) -> bool { <segue_redis::rdb::Target>::loads_all_of(a0, a1) } }
pin! { fn f(x: segue_redis::rdb::Target) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue_redis::rdb::fuzz as _; }
pin! { fn f(a0: &[u8]) { segue_redis::rdb::fuzz(a0) } }
pin! { use segue_redis::rdb::is_built_in as _; }
pin! { fn f(a0: &str, a1: segue_redis::releases::StoreVersion) -> bool { segue_redis::rdb::is_built_in(a0, a1) } }
pin! { use segue_redis::rdb::is_bundled as _; }
pin! { fn f(a0: &str) -> bool { segue_redis::rdb::is_bundled(a0) } }
pin! { use segue_redis::rdb::reads as _; }
pin! { fn f(a0: u16) -> bool { segue_redis::rdb::reads(a0) } }
pin! { use segue_redis::rdb::rewrite_function_payload as _; }
pin! { fn f(a0: &[u8], a1: &segue_redis::rdb::Target, a2: &segue_core::Limits) -> std::result::Result<segue_redis::rdb::Payload, segue_core::FaultKind> { segue_redis::rdb::rewrite_function_payload(a0, a1, a2) } }
pin! { use segue_redis::rdb::rewrite_payload as _; }
pin! { fn f(a0: &[u8], a1: &segue_redis::rdb::Target, a2: &segue_core::Limits) -> std::result::Result<segue_redis::rdb::Payload, segue_core::FaultKind> { segue_redis::rdb::rewrite_payload(a0, a1, a2) } }
pin! { use segue_redis::rdb::summary as _; }
pin! { use segue_redis::rdb::summary::ANY as _; }
pin! { const _: segue_redis::rdb::summary::Row = segue_redis::rdb::summary::ANY; }
pin! { use segue_redis::rdb::summary::ROWS as _; }
pin! { const _: &[segue_redis::rdb::summary::Row] = segue_redis::rdb::summary::ROWS; }
pin! { use segue_redis::rdb::summary::Row as _; }
pin! { fn f(x: &segue_redis::rdb::summary::Row) { if let segue_redis::rdb::summary::Row { form: a0, instead: a1, losses: a2, .. } = x { is!(a0, &'static str); is!(a1, &'static str); is!(a2, &'static [&'static str]); } } }
pin! { fn f<'this>(a0: &'this segue_redis::rdb::summary::Row, a1: &segue_redis::releases::Pair) -> std::option::Option<(&'static str, &'static [&'static str])> { <segue_redis::rdb::summary::Row>::between(a0, a1) } }
pin! { fn f(x: segue_redis::rdb::summary::Row) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug { x } }
pin! { use segue_redis::rdb::table as _; }
pin! { use segue_redis::rdb::table::ANY as _; }
pin! { const _: segue_redis::rdb::summary::Row = segue_redis::rdb::table::ANY; }
pin! { use segue_redis::rdb::table::ROWS as _; }
pin! { const _: &[segue_redis::rdb::summary::Row] = segue_redis::rdb::table::ROWS; }
pin! { use segue_redis::rdb::table::Row as _; }
pin! { fn f(x: Is<segue_redis::rdb::table::Row>) -> Is<segue_redis::rdb::summary::Row> { x } }
pin! { use segue_redis::releases as _; }
pin! { use segue_redis::releases::Level as _; }
pin! { fn f(x: Is<segue_redis::releases::Level>) -> Is<segue_redis::releases::StoreVersion> { x } }
pin! { use segue_redis::releases::Line as _; }
pin! { fn f(x: Is<segue_redis::releases::Line>) -> Is<segue_redis::releases::StoreKind> { x } }
pin! { use segue_redis::releases::Pair as _; }
pin! { fn f(x: &segue_redis::releases::Pair) { if let segue_redis::releases::Pair { from: a0, to: a1, to_release: a2, rdb: a3, sends_unlisted: a4 } = x { is!(a0, segue_redis::releases::StoreVersion); is!(a1, segue_redis::releases::StoreVersion); is!(a2, segue_core::Release); is!(a3, segue_redis::rdb::Target); is!(a4, bool); } } }
pin! { fn f(a0: &segue_core::Release, a1: &segue_core::Release) -> std::option::Option<segue_redis::releases::Pair> { <segue_redis::releases::Pair>::new(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::releases::Pair) -> std::option::Option<segue_core::Release> { <segue_redis::releases::Pair>::newer_sender(a0) } }
pin! { fn f(a0: segue_redis::releases::Pair, a1: &segue_core::Capabilities, a2: &segue_core::Capabilities, a3: bool) -> segue_redis::releases::Pair { <segue_redis::releases::Pair>::with_capabilities(a0, a1, a2, a3) } }
pin! { fn f(x: segue_redis::releases::Pair) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug { x } }
pin! { use segue_redis::releases::RELEASES as _; }
pin! { fn f() { is!(&segue_redis::releases::RELEASES, std::sync::LazyLock<std::vec::Vec<segue_core::Release>>); } }
pin! { use segue_redis::releases::Since as _; }
pin! { fn f(x: &segue_redis::releases::Since) { if let segue_redis::releases::Since { .. } = x { } } }
pin! { const fn f(a0: segue_redis::releases::Since, a1: u16, a2: u16) -> segue_redis::releases::Since { <segue_redis::releases::Since>::redict(a0, a1, a2) } }
pin! { const fn f(a0: segue_redis::releases::Since, a1: u16, a2: u16) -> segue_redis::releases::Since { <segue_redis::releases::Since>::valkey(a0, a1, a2) } }
pin! { fn f(a0: segue_redis::releases::Since, a1: segue_redis::releases::StoreVersion) -> bool { <segue_redis::releases::Since>::has(a0, a1) } }
pin! { fn f(a0: segue_redis::releases::Since, a1: segue_redis::releases::Since) -> bool { <segue_redis::releases::Since>::implies(a0, a1) } }
pin! { fn f(x: segue_redis::releases::Since) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { use segue_redis::releases::StoreKind as _; }
pin! { fn f(x: &segue_redis::releases::StoreKind) { if let segue_redis::releases::StoreKind::Redis = x { } } }
pin! { fn f(x: &segue_redis::releases::StoreKind) { if let segue_redis::releases::StoreKind::Redict = x { } } }
pin! { fn f(x: &segue_redis::releases::StoreKind) { if let segue_redis::releases::StoreKind::Valkey = x { } } }
pin! { fn f(x: &segue_redis::releases::StoreKind) { match *x { segue_redis::releases::StoreKind::Redis { .. } => {} segue_redis::releases::StoreKind::Redict { .. } => {} segue_redis::releases::StoreKind::Valkey { .. } => {} } } }
pin! { fn f() { is!(&<segue_redis::releases::StoreKind>::ALL, [segue_redis::releases::StoreKind; 3]); } }
pin! { const fn f(a0: segue_redis::releases::StoreKind) -> &'static str { <segue_redis::releases::StoreKind>::store(a0) } }
pin! { fn f(x: segue_redis::releases::StoreKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash { x } }
pin! { use segue_redis::releases::StoreVersion as _; }
pin! { fn f(x: &segue_redis::releases::StoreVersion) { if let segue_redis::releases::StoreVersion { line: a0, major: a1, minor: a2, patch: a3 } = x { is!(a0, segue_redis::releases::StoreKind); is!(a1, u16); is!(a2, u16); is!(a3, u16); } } }
pin! { const fn f(a0: segue_redis::releases::StoreVersion) -> (u16, u16, u16) { <segue_redis::releases::StoreVersion>::number(a0) } }
pin! { fn f(a0: segue_redis::releases::StoreVersion, a1: segue_redis::releases::StoreVersion) -> bool { <segue_redis::releases::StoreVersion>::descends_from(a0, a1) } }
pin! { fn f(x: segue_redis::releases::StoreVersion) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::hash::Hash { x } }
pin! { use segue_redis::releases::client_commands as _; }
pin! { use segue_redis::releases::client_commands::UNLISTED as _; }
pin! { const _: &str = segue_redis::releases::client_commands::UNLISTED; }
pin! { use segue_redis::releases::client_commands::is_replicated as _; }
pin! { fn f(a0: &str) -> bool { segue_redis::releases::client_commands::is_replicated(a0) } }
pin! { use segue_redis::releases::client_commands::lacks as _; }
pin! { fn f(a0: segue_redis::releases::StoreVersion, a1: &str) -> bool { segue_redis::releases::client_commands::lacks(a0, a1) } }
pin! { use segue_redis::releases::client_commands::may_store_newer as _; }
pin! { fn f(a0: segue_redis::releases::StoreVersion, a1: &str) -> bool { segue_redis::releases::client_commands::may_store_newer(a0, a1) } }
pin! { use segue_redis::releases::is_known as _; }
pin! { fn f(a0: &segue_core::Release) -> bool { segue_redis::releases::is_known(a0) } }
pin! { use segue_redis::releases::level as _; }
pin! { fn f(a0: &segue_core::Release) -> std::option::Option<segue_redis::releases::StoreVersion> { segue_redis::releases::level(a0) } }
pin! { use segue_redis::releases::older as _; }
pin! { fn f<'a>(a0: &'a segue_core::Release, a1: &'a segue_core::Release) -> std::option::Option<&'a segue_core::Release> { segue_redis::releases::older(a0, a1) } }
pin! { use segue_redis::releases::payload_modules as _; }
pin! { fn f() { let _: fn(std::option::Option<&segue_core::Release>, &segue_redis::rdb::Target, &[segue_core::Capabilities; 2], bool) -> /* private */ _ = segue_redis::releases::payload_modules; } }
pin! { use segue_redis::releases::payload_target as _; }
pin! { fn f(a0: &segue_core::Release) -> std::option::Option<segue_redis::rdb::Target> { segue_redis::releases::payload_target(a0) } }
pin! { use segue_redis::releases::rdb_target as _; }
pin! { fn f(a0: &segue_core::Release) -> std::option::Option<segue_redis::rdb::Target> { segue_redis::releases::rdb_target(a0) } }
pin! { use segue_redis::releases::read_as as _; }
pin! { fn f(a0: &segue_core::Release) -> std::option::Option<segue_core::Release> { segue_redis::releases::read_as(a0) } }
pin! { use segue_redis::releases::reads_snapshots as _; }
pin! { fn f(a0: &segue_core::Release, a1: &segue_core::Release) -> bool { segue_redis::releases::reads_snapshots(a0, a1) } }
pin! { use segue_redis::releases::recognize as _; }
pin! { fn f(a0: &str, a1: &str) -> std::option::Option<segue_core::Release> { segue_redis::releases::recognize(a0, a1) } }
pin! { use segue_redis::releases::settings as _; }
pin! { use segue_redis::releases::settings::lacks_option as _; }
pin! { fn f(a0: segue_redis::releases::StoreVersion, a1: &str) -> bool { segue_redis::releases::settings::lacks_option(a0, a1) } }
pin! { use segue_redis::releases::settings::lacks_sentinel_option as _; }
pin! { fn f(a0: segue_redis::releases::StoreVersion, a1: &str) -> bool { segue_redis::releases::settings::lacks_sentinel_option(a0, a1) } }
pin! { use segue_redis::releases::settings::lacks_user_rule as _; }
pin! { fn f(a0: segue_redis::releases::StoreVersion, a1: &str) -> bool { segue_redis::releases::settings::lacks_user_rule(a0, a1) } }
pin! { use segue_redis::releases::settings::options as _; }
pin! { fn f() -> impl std::iter::Iterator<Item = (&'static str, segue_redis::releases::Since)> { segue_redis::releases::settings::options() } }
pin! { use segue_redis::releases::settings::portable_name as _; }
pin! { fn f(a0: &str) -> std::string::String { segue_redis::releases::settings::portable_name(a0) } }
pin! { use segue_redis::releases::settings::reads_node_field as _; }
pin! { fn f(a0: segue_redis::releases::StoreVersion, a1: &str) -> bool { segue_redis::releases::settings::reads_node_field(a0, a1) } }
pin! { use segue_redis::releases::settings::unknown_setting as _; }
pin! { fn f(a0: &str, a1: &segue_core::Release) -> std::option::Option<segue_core::UnknownSetting> { segue_redis::releases::settings::unknown_setting(a0, a1) } }
pin! { use segue_redis::releases::since as _; }
pin! { use segue_redis::releases::since::Since as _; }
pin! { fn f(x: Is<segue_redis::releases::since::Since>) -> Is<segue_redis::releases::Since> { x } }
pin! { use segue_redis::releases::since::common as _; }
pin! { const fn f(a0: u16, a1: u16) -> segue_redis::releases::Since { segue_redis::releases::since::common(a0, a1) } }
pin! { use segue_redis::releases::since::first as _; }
pin! { const fn f() -> segue_redis::releases::Since { segue_redis::releases::since::first() } }
pin! { use segue_redis::releases::since::never as _; }
pin! { const fn f() -> segue_redis::releases::Since { segue_redis::releases::since::never() } }
pin! { use segue_redis::releases::since::redis as _; }
pin! { const fn f(a0: u16, a1: u16) -> segue_redis::releases::Since { segue_redis::releases::since::redis(a0, a1) } }
pin! { use segue_redis::releases::since::redis_patch as _; }
pin! { const fn f(a0: u16, a1: u16, a2: u16) -> segue_redis::releases::Since { segue_redis::releases::since::redis_patch(a0, a1, a2) } }
pin! { use segue_redis::releases::since::valkey as _; }
pin! { const fn f(a0: u16, a1: u16) -> segue_redis::releases::Since { segue_redis::releases::since::valkey(a0, a1) } }
pin! { use segue_redis::releases::stand_in as _; }
pin! { fn f(a0: &segue_core::Release) -> std::option::Option<segue_core::Release> { segue_redis::releases::stand_in(a0) } }
pin! { use segue_redis::releases::verdict as _; }
pin! { fn f(a0: &segue_core::Release, a1: &segue_core::Release) -> segue_core::Verdict { segue_redis::releases::verdict(a0, a1) } }
pin! { use segue_redis::rules as _; }
pin! { use segue_redis::rules::Handling as _; }
pin! { fn f(x: &segue_redis::rules::Handling) { if let segue_redis::rules::Handling::Pass = x { } } }
pin! { fn f(x: &segue_redis::rules::Handling) { if let segue_redis::rules::Handling::Collect = x { } } }
pin! { fn f(x: &segue_redis::rules::Handling) { match *x { segue_redis::rules::Handling::Pass { .. } => {} segue_redis::rules::Handling::Collect { .. } => {} } } }
pin! { fn f(x: segue_redis::rules::Handling) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rules::Lost as _; }
pin! { fn f(x: &segue_redis::rules::Lost) { if let segue_redis::rules::Lost { kind: a0, grade: a1, what: a2, key: a3 } = x { is!(a0, &'static str); is!(a1, segue_core::Grade); is!(a2, std::string::String); is!(a3, std::option::Option<bytes::Bytes>); } } }
pin! { fn f(a0: segue_redis::rules::Lost, a1: u64) -> segue_core::Loss { <segue_redis::rules::Lost>::at(a0, a1) } }
pin! { fn f(x: segue_redis::rules::Lost) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rules::MISSING_KEY as _; }
pin! { const _: &str = segue_redis::rules::MISSING_KEY; }
pin! { use segue_redis::rules::Rewriting as _; }
pin! { fn f<'a>(x: &segue_redis::rules::Rewriting<'a>) { if let segue_redis::rules::Rewriting { pair: a0, limits: a1, .. } = x { is!(a0, &'a segue_redis::releases::Pair); is!(a1, &'a segue_core::Limits); } } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rewriting<'static>, a1: std::vec::Vec<bytes::Bytes>) { <segue_redis::rules::Rewriting<'static>>::say(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rewriting<'static>, a1: std::vec::Vec<bytes::Bytes>) { <segue_redis::rules::Rewriting<'static>>::say_last(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rewriting<'static>, a1: &'static str, a2: impl std::convert::Into<std::string::String>, a3: std::option::Option<&bytes::Bytes>) { <segue_redis::rules::Rewriting<'static>>::forget(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rewriting<'static>, a1: std::vec::Vec<bytes::Bytes>) { <segue_redis::rules::Rewriting<'static>>::emit(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rewriting<'static>, a1: std::vec::Vec<bytes::Bytes>) { <segue_redis::rules::Rewriting<'static>>::emit_final(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rewriting<'static>, a1: &'static str, a2: impl std::convert::Into<std::string::String>, a3: std::option::Option<&bytes::Bytes>) { <segue_redis::rules::Rewriting<'static>>::lose(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rewriting<'static>, a1: &'static str, a2: impl std::convert::Into<std::string::String>, a3: std::option::Option<&bytes::Bytes>) { <segue_redis::rules::Rewriting<'static>>::lose_bookkeeping(a0, a1, a2, a3) } }
pin! { fn f<'a>(x: segue_redis::rules::Rewriting<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue_redis::rules::Rewritten as _; }
pin! { fn f(x: &segue_redis::rules::Rewritten) { if let segue_redis::rules::Rewritten { commands: a0, rules: a1, losses: a2, .. } = x { is!(a0, std::vec::Vec<std::vec::Vec<bytes::Bytes>>); is!(a1, std::vec::Vec<&'static str>); is!(a2, std::vec::Vec<segue_redis::rules::Lost>); } } }
pin! { fn f(x: segue_redis::rules::Rewritten) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::default::Default { x } }
pin! { use segue_redis::rules::Rule as _; }
pin! { fn f(x: &segue_redis::rules::Rule) { if let segue_redis::rules::Rule { name: a0, form: a1, since: a2, source: a3, sent_from: a4, refused_from: a5, arguments_min: a6, degraded_only: a7, instead: a8, losses: a9, matches: a10, rewrite: a11 } = x { is!(a0, &'static str); is!(a1, &'static str); is!(a2, segue_redis::releases::Since); is!(a3, segue_redis::rules::Source); is!(a4, std::option::Option<segue_redis::releases::Since>); is!(a5, std::option::Option<segue_redis::releases::Since>); is!(a6, u64); is!(a7, bool); is!(a8, &'static str); is!(a9, &'static [&'static str]); is!(a10, fn(&std::vec::Vec<bytes::Bytes>, &segue_redis::releases::Pair) -> bool); is!(a11, fn(&std::vec::Vec<bytes::Bytes>, &mut segue_redis::rules::Rewriting<'_>)); } } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rule) -> &'static str { <segue_redis::rules::Rule>::command(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rule) -> std::string::String { <segue_redis::rules::Rule>::since_text(a0) } }
pin! { fn f(x: segue_redis::rules::Rule) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy { x } }
pin! { use segue_redis::rules::Rules as _; }
pin! { fn f(x: &segue_redis::rules::Rules) { if let segue_redis::rules::Rules { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: &[u8], a2: bool) -> bool { <segue_redis::rules::Rules>::needs_database(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: std::option::Option<u64>) -> bool { <segue_redis::rules::Rules>::lacks_database(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: &std::vec::Vec<bytes::Bytes>, a2: bool) -> std::option::Option<segue_redis::rules::Rewritten> { <segue_redis::rules::Rules>::rewrite_for_databases(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: &[u8], a2: &[u8]) -> bool { <segue_redis::rules::Rules>::is_unjudged(a0, a1, a2) } }
pin! { fn f(a0: segue_redis::releases::Pair, a1: segue_core::LossPolicy) -> segue_redis::rules::Rules { <segue_redis::rules::Rules>::new(a0, a1) } }
pin! { fn f(a0: segue_redis::rules::Rules, a1: &[std::string::String]) -> segue_redis::rules::Rules { <segue_redis::rules::Rules>::without(a0, a1) } }
pin! { const fn f<'this>(a0: &'this segue_redis::rules::Rules) -> &'this segue_redis::releases::Pair { <segue_redis::rules::Rules>::pair(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: &[u8], a2: u64) -> segue_redis::rules::Handling { <segue_redis::rules::Rules>::handling(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: &[u8]) -> bool { <segue_redis::rules::Rules>::follows_losses(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: &[u8]) -> bool { <segue_redis::rules::Rules>::knows(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rules, a1: std::vec::Vec<bytes::Bytes>, a2: &segue_core::Limits) -> segue_redis::rules::Rewritten { <segue_redis::rules::Rules>::rewrite(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rules, a1: &std::vec::Vec<bytes::Bytes>, a2: &mut segue_redis::rules::Rewritten) { <segue_redis::rules::Rules>::leave_out(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rules, a1: std::option::Option<u64>) { <segue_redis::rules::Rules>::select(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rules, a1: &segue_core::Loss) { <segue_redis::rules::Rules>::lost_in_snapshot(a0, a1) } }
pin! { fn f() { let _: fn(&segue_redis::rules::Rules) -> &/* private */ _ = <segue_redis::rules::Rules>::missing_keys; } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::Rules, a1: std::vec::Vec<bytes::Bytes>, a2: &segue_core::Limits, a3: bool) -> segue_redis::rules::Rewritten { <segue_redis::rules::Rules>::rewrite_in(a0, a1, a2, a3) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::Rules, a1: &[u8]) -> bool { <segue_redis::rules::Rules>::has_meaning(a0, a1) } }
pin! { fn f(x: segue_redis::rules::Rules) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue_redis::rules::SCRIPTS as _; }
pin! { const _: [&str; 2] = segue_redis::rules::SCRIPTS; }
pin! { use segue_redis::rules::Source as _; }
pin! { fn f(x: &segue_redis::rules::Source) { if let segue_redis::rules::Source::Documents = x { } } }
pin! { fn f(x: &segue_redis::rules::Source) { if let segue_redis::rules::Source::Measured = x { } } }
pin! { fn f(x: &segue_redis::rules::Source) { match *x { segue_redis::rules::Source::Documents { .. } => {} segue_redis::rules::Source::Measured { .. } => {} } } }
pin! { fn f(x: segue_redis::rules::Source) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rules::Spec as _; }
pin! { fn f(x: &segue_redis::rules::Spec) { if let segue_redis::rules::Spec { name: a0, since: a1, options: a2, rules: a3, sent_for: a4, unsent_options: a5, .. } = x { is!(a0, &'static str); is!(a1, segue_redis::releases::Since); is!(a2, &'static [segue_redis::rules::options::Options]); is!(a3, &'static [segue_redis::rules::Rule]); is!(a4, &'static [&'static str]); is!(a5, &'static [&'static str]); } } }
pin! { fn f(x: segue_redis::rules::Spec) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue_redis::rules::applies as _; }
pin! { fn f(a0: &str, a1: &segue_redis::releases::Pair) -> bool { segue_redis::rules::applies(a0, a1) } }
pin! { use segue_redis::rules::are_scripts_sent as _; }
pin! { fn f(a0: &segue_redis::releases::Pair) -> bool { segue_redis::rules::are_scripts_sent(a0) } }
pin! { use segue_redis::rules::commands as _; }
pin! { use segue_redis::rules::commands::ARRAYS as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::ARRAYS; }
pin! { use segue_redis::rules::commands::COMMANDS as _; }
pin! { const _: &[(&str, segue_redis::releases::Since)] = segue_redis::rules::commands::COMMANDS; }
pin! { use segue_redis::rules::commands::FIELD_TTLS as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::FIELD_TTLS; }
pin! { use segue_redis::rules::commands::FUNCTIONS as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::FUNCTIONS; }
pin! { use segue_redis::rules::commands::GEO_STORE_DELETES as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::GEO_STORE_DELETES; }
pin! { use segue_redis::rules::commands::HSETEX as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::HSETEX; }
pin! { use segue_redis::rules::commands::LMOVEM as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::LMOVEM; }
pin! { use segue_redis::rules::commands::MSETEX as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::MSETEX; }
pin! { use segue_redis::rules::commands::NEVER_SENT as _; }
pin! { const _: &[(&str, &str)] = segue_redis::rules::commands::NEVER_SENT; }
pin! { use segue_redis::rules::commands::VECTOR_SETS as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::VECTOR_SETS; }
pin! { use segue_redis::rules::commands::XDELEX as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::XDELEX; }
pin! { use segue_redis::rules::commands::XNACK as _; }
pin! { const _: segue_redis::releases::Since = segue_redis::rules::commands::XNACK; }
pin! { use segue_redis::rules::commands::all as _; }
pin! { fn f() -> impl std::iter::Iterator<Item = &'static segue_redis::rules::Spec> { segue_redis::rules::commands::all() } }
pin! { use segue_redis::rules::commands::find as _; }
pin! { fn f(a0: &[u8]) -> std::option::Option<&'static segue_redis::rules::Spec> { segue_redis::rules::commands::find(a0) } }
pin! { use segue_redis::rules::commands::rules as _; }
pin! { fn f() -> impl std::iter::Iterator<Item = &'static segue_redis::rules::Rule> { segue_redis::rules::commands::rules() } }
pin! { use segue_redis::rules::databases as _; }
pin! { use segue_redis::rules::databases::DATABASE as _; }
pin! { const _: &str = segue_redis::rules::databases::DATABASE; }
pin! { use segue_redis::rules::databases::number as _; }
pin! { fn f(a0: &[u8]) -> std::option::Option<u64> { segue_redis::rules::databases::number(a0) } }
pin! { use segue_redis::rules::is_changed_as_string as _; }
pin! { fn f(a0: &segue_core::Loss) -> bool { segue_redis::rules::is_changed_as_string(a0) } }
pin! { use segue_redis::rules::key_uses as _; }
pin! { use segue_redis::rules::key_uses::KeyUse as _; }
pin! { fn f(x: &segue_redis::rules::key_uses::KeyUse) { if let segue_redis::rules::key_uses::KeyUse { usage: a0, key: a1, db: a2 } = x { is!(a0, segue_redis::rules::key_uses::Use); is!(a1, bytes::Bytes); is!(a2, std::option::Option<bytes::Bytes>); } } }
pin! { fn f(x: segue_redis::rules::key_uses::KeyUse) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rules::key_uses::Use as _; }
pin! { fn f(x: &segue_redis::rules::key_uses::Use) { if let segue_redis::rules::key_uses::Use::Read = x { } } }
pin! { fn f(x: &segue_redis::rules::key_uses::Use) { if let segue_redis::rules::key_uses::Use::Change = x { } } }
pin! { fn f(x: &segue_redis::rules::key_uses::Use) { if let segue_redis::rules::key_uses::Use::Replace = x { } } }
pin! { fn f(x: &segue_redis::rules::key_uses::Use) { if let segue_redis::rules::key_uses::Use::Remove = x { } } }
pin! { fn f(x: &segue_redis::rules::key_uses::Use) { if let segue_redis::rules::key_uses::Use::Take = x { } } }
pin! { fn f(x: &segue_redis::rules::key_uses::Use) { match *x { segue_redis::rules::key_uses::Use::Read { .. } => {} segue_redis::rules::key_uses::Use::Change { .. } => {} segue_redis::rules::key_uses::Use::Replace { .. } => {} segue_redis::rules::key_uses::Use::Remove { .. } => {} segue_redis::rules::key_uses::Use::Take { .. } => {} } } }
pin! { fn f(x: segue_redis::rules::key_uses::Use) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rules::key_uses::begins_with_key as _; }
pin! { fn f(a0: &std::vec::Vec<bytes::Bytes>) -> bool { segue_redis::rules::key_uses::begins_with_key(a0) } }
pin! { use segue_redis::rules::key_uses::has_no_key as _; }
pin! { fn f(a0: &[u8]) -> bool { segue_redis::rules::key_uses::has_no_key(a0) } }
pin! { use segue_redis::rules::key_uses::has_one_key as _; }
pin! { fn f(a0: &[u8]) -> bool { segue_redis::rules::key_uses::has_one_key(a0) } }
pin! { use segue_redis::rules::key_uses::of as _; }
pin! { fn f(a0: &std::vec::Vec<bytes::Bytes>) -> std::vec::Vec<segue_redis::rules::key_uses::KeyUse> { segue_redis::rules::key_uses::of(a0) } }
pin! { use segue_redis::rules::names as _; }
pin! { fn f() -> std::vec::Vec<&'static str> { segue_redis::rules::names() } }
pin! { use segue_redis::rules::names::DISABLED as _; }
pin! { const _: &str = segue_redis::rules::names::DISABLED; }
pin! { use segue_redis::rules::names::Names as _; }
pin! { fn f(x: &segue_redis::rules::names::Names) { if let segue_redis::rules::names::Names { .. } = x { } } }
pin! { fn f() -> segue_redis::rules::names::Names { <segue_redis::rules::names::Names>::of_replica() } }
pin! { fn f(a0: &[(std::string::String, std::string::String)]) -> segue_redis::rules::names::Names { <segue_redis::rules::names::Names>::of_both(a0) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::names::Names, a1: &[u8], a2: &segue_redis::rules::Rules) -> std::option::Option<std::vec::Vec<bytes::Bytes>> { <segue_redis::rules::names::Names>::question(a0, a1, a2) } }
pin! { const fn f<'this>(a0: &'this segue_redis::rules::names::Names) -> bool { <segue_redis::rules::names::Names>::is_due(a0) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::names::Names) { <segue_redis::rules::names::Names>::acknowledged(a0) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::names::Names, a1: segue_core::effect::CommandNames, a2: segue_core::effect::CommandNames) { <segue_redis::rules::names::Names>::learn(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::names::Names, a1: &[std::vec::Vec<bytes::Bytes>]) { <segue_redis::rules::names::Names>::note_sent(a0, a1) } }
pin! { fn f<'this>(a0: &'this mut segue_redis::rules::names::Names, a1: std::option::Option<std::string::String>) -> bool { <segue_redis::rules::names::Names>::learn_script_refusal(a0, a1) } }
pin! { fn f<'a>(a0: &'a segue_redis::rules::names::Names, a1: &'a [u8]) -> &'a [u8] { <segue_redis::rules::names::Names>::original(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::names::Names, a1: &[u8]) -> bool { <segue_redis::rules::names::Names>::is_kept(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::names::Names, a1: &mut segue_redis::rules::Rules, a2: std::vec::Vec<bytes::Bytes>, a3: &segue_core::Limits, a4: bool, a5: bool) -> segue_redis::rules::Rewritten { <segue_redis::rules::names::Names>::rewrite(a0, a1, a2, a3, a4, a5) } }
pin! { fn f(x: segue_redis::rules::names::Names) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::default::Default { x } }
pin! { use segue_redis::rules::options as _; }
pin! { use segue_redis::rules::options::CommandOption as _; }
pin! { fn f(x: &segue_redis::rules::options::CommandOption) { if let segue_redis::rules::options::CommandOption { text: a0, since: a1, .. } = x { is!(a0, &'static str); is!(a1, segue_redis::releases::Since); } } }
pin! { fn f(x: segue_redis::rules::options::CommandOption) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { use segue_redis::rules::options::GEOSEARCHSTORE as _; }
pin! { const _: segue_redis::rules::options::Options = segue_redis::rules::options::GEOSEARCHSTORE; }
pin! { use segue_redis::rules::options::HSETEX_OPTIONS as _; }
pin! { const _: segue_redis::rules::options::Options = segue_redis::rules::options::HSETEX_OPTIONS; }
pin! { use segue_redis::rules::options::MSETEX_OPTIONS as _; }
pin! { const _: segue_redis::rules::options::Options = segue_redis::rules::options::MSETEX_OPTIONS; }
pin! { use segue_redis::rules::options::NEVER_SENT as _; }
pin! { const _: &[(&str, &[&str], &str)] = segue_redis::rules::options::NEVER_SENT; }
pin! { use segue_redis::rules::options::OPTIONS as _; }
pin! { const _: &[segue_redis::rules::options::Options] = segue_redis::rules::options::OPTIONS; }
pin! { use segue_redis::rules::options::Options as _; }
pin! { fn f(x: &segue_redis::rules::options::Options) { if let segue_redis::rules::options::Options { words: a0, .. } = x { is!(a0, &'static [segue_redis::rules::options::CommandOption]); } } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::options::Options) -> u64 { <segue_redis::rules::options::Options>::arguments_min(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::options::Options, a1: &std::vec::Vec<bytes::Bytes>, a2: &str) -> std::option::Option<segue_redis::rules::options::Place> { <segue_redis::rules::options::Options>::find(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::options::Options, a1: &std::vec::Vec<bytes::Bytes>, a2: &[&str]) -> std::option::Option<segue_redis::rules::options::Place> { <segue_redis::rules::options::Options>::find_last(a0, a1, a2) } }
pin! { const fn f<'this>(a0: &'this segue_redis::rules::options::Options) -> std::option::Option<&'static str> { <segue_redis::rules::options::Options>::end_word(a0) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::options::Options, a1: &std::vec::Vec<bytes::Bytes>, a2: &str) -> bool { <segue_redis::rules::options::Options>::has(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::options::Options, a1: &std::vec::Vec<bytes::Bytes>) -> std::option::Option<usize> { <segue_redis::rules::options::Options>::end(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_redis::rules::options::Options, a1: &std::vec::Vec<bytes::Bytes>, a2: segue_redis::releases::StoreVersion) -> std::option::Option<usize> { <segue_redis::rules::options::Options>::unknown(a0, a1, a2) } }
pin! { fn f(x: segue_redis::rules::options::Options) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy { x } }
pin! { use segue_redis::rules::options::Place as _; }
pin! { fn f(x: &segue_redis::rules::options::Place) { if let segue_redis::rules::options::Place { at: a0, length: a1 } = x { is!(a0, usize); is!(a1, usize); } } }
pin! { const fn f(a0: segue_redis::rules::options::Place) -> usize { <segue_redis::rules::options::Place>::value_at(a0) } }
pin! { fn f(x: segue_redis::rules::options::Place) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::rules::options::SET as _; }
pin! { const _: segue_redis::rules::options::Options = segue_redis::rules::options::SET; }
pin! { use segue_redis::rules::options::Word as _; }
pin! { fn f(x: Is<segue_redis::rules::options::Word>) -> Is<segue_redis::rules::options::CommandOption> { x } }
pin! { use segue_redis::rules::options::XADD as _; }
pin! { const _: segue_redis::rules::options::Options = segue_redis::rules::options::XADD; }
pin! { use segue_redis::rules::options::XTRIM as _; }
pin! { const _: segue_redis::rules::options::Options = segue_redis::rules::options::XTRIM; }
pin! { use segue_redis::rules::options::find as _; }
pin! { fn f(a0: &std::vec::Vec<bytes::Bytes>, a1: &str) -> std::option::Option<segue_redis::rules::options::Place> { segue_redis::rules::options::find(a0, a1) } }
pin! { use segue_redis::rules::options::of as _; }
pin! { fn f(a0: &std::vec::Vec<bytes::Bytes>) -> impl std::iter::Iterator<Item = &'static segue_redis::rules::options::Options> + use<> { segue_redis::rules::options::of(a0) } }
pin! { use segue_redis::rules::table as _; }
pin! { use segue_redis::rules::table::RULES as _; }
pin! { const _: &[segue_redis::rules::Rule] = segue_redis::rules::table::RULES; }
pin! { use segue_redis::rules::understands_all as _; }
pin! { fn f(a0: &segue_redis::releases::Pair) -> bool { segue_redis::rules::understands_all(a0) } }
pin! { use segue_redis::widespread_types as _; }
pin! { fn f() -> impl std::iter::Iterator<Item = &'static str> { segue_redis::widespread_types() } }
pin! { use segue_redis::words as _; }
pin! { use segue_redis::words::AfterQuote as _; }
pin! { fn f(x: &segue_redis::words::AfterQuote) { if let segue_redis::words::AfterQuote::WordEnds = x { } } }
pin! { fn f(x: &segue_redis::words::AfterQuote) { if let segue_redis::words::AfterQuote::WordContinues = x { } } }
pin! { fn f(x: &segue_redis::words::AfterQuote) { match *x { segue_redis::words::AfterQuote::WordEnds { .. } => {} segue_redis::words::AfterQuote::WordContinues { .. } => {} } } }
pin! { fn f(x: segue_redis::words::AfterQuote) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { use segue_redis::words::split as _; }
pin! { fn f(a0: &[u8], a1: segue_redis::words::AfterQuote) -> std::option::Option<std::vec::Vec<std::vec::Vec<u8>>> { segue_redis::words::split(a0, a1) } }
pin! { use segue_wire::Answer as _; }
pin! { fn f(x: Is<segue_wire::Answer>) -> Is<segue_core::Answer> { x } }
pin! { use segue_wire::Capabilities as _; }
pin! { fn f(x: Is<segue_wire::Capabilities>) -> Is<segue_core::Capabilities> { x } }
pin! { use segue_wire::Capability as _; }
pin! { fn f(x: Is<segue_wire::Capability>) -> Is<segue_core::Capability> { x } }
pin! { use segue_wire::Change as _; }
pin! { fn f(x: Is<segue_wire::Change>) -> Is<segue_core::Change> { x } }
pin! { use segue_wire::Content as _; }
pin! { fn f(x: Is<segue_wire::Content>) -> Is<segue_core::Content> { x } }
pin! { use segue_wire::Effect as _; }
pin! { fn f(x: Is<segue_wire::Effect>) -> Is<segue_core::Effect> { x } }
pin! { use segue_wire::Effects as _; }
pin! { fn f(x: Is<segue_wire::Effects>) -> Is<segue_core::Effects> { x } }
pin! { use segue_wire::End as _; }
pin! { fn f(x: Is<segue_wire::End>) -> Is<segue_core::End> { x } }
pin! { use segue_wire::Fact as _; }
pin! { fn f(x: Is<segue_wire::Fact>) -> Is<segue_core::Fact> { x } }
pin! { use segue_wire::Fault as _; }
pin! { fn f(x: Is<segue_wire::Fault>) -> Is<segue_core::Fault> { x } }
pin! { use segue_wire::FaultKind as _; }
pin! { fn f(x: Is<segue_wire::FaultKind>) -> Is<segue_core::FaultKind> { x } }
pin! { use segue_wire::Flow as _; }
pin! { fn f(x: Is<segue_wire::Flow>) -> Is<segue_core::Flow> { x } }
pin! { use segue_wire::Grade as _; }
pin! { fn f(x: Is<segue_wire::Grade>) -> Is<segue_core::Grade> { x } }
pin! { use segue_wire::Held as _; }
pin! { fn f(x: Is<segue_wire::Held>) -> Is<segue_core::Held> { x } }
pin! { use segue_wire::Hints as _; }
pin! { fn f(x: Is<segue_wire::Hints>) -> Is<segue_core::Hints> { x } }
pin! { use segue_wire::Limits as _; }
pin! { fn f(x: Is<segue_wire::Limits>) -> Is<segue_core::Limits> { x } }
pin! { use segue_wire::Loss as _; }
pin! { fn f(x: Is<segue_wire::Loss>) -> Is<segue_core::Loss> { x } }
pin! { use segue_wire::LossKind as _; }
pin! { fn f(x: Is<segue_wire::LossKind>) -> Is<segue_core::LossKind> { x } }
pin! { use segue_wire::LossPolicy as _; }
pin! { fn f(x: Is<segue_wire::LossPolicy>) -> Is<segue_core::LossPolicy> { x } }
pin! { use segue_wire::Mode as _; }
pin! { fn f(x: Is<segue_wire::Mode>) -> Is<segue_core::Mode> { x } }
pin! { use segue_wire::Module as _; }
pin! { fn f(x: Is<segue_wire::Module>) -> Is<segue_core::Module> { x } }
pin! { use segue_wire::Note as _; }
pin! { fn f(x: Is<segue_wire::Note>) -> Is<segue_core::Note> { x } }
pin! { use segue_wire::ParseReleaseError as _; }
pin! { fn f(x: Is<segue_wire::ParseReleaseError>) -> Is<segue_core::ParseReleaseError> { x } }
pin! { use segue_wire::Part as _; }
pin! { fn f(x: Is<segue_wire::Part>) -> Is<segue_core::Part> { x } }
pin! { use segue_wire::PeerName as _; }
pin! { fn f(x: Is<segue_wire::PeerName>) -> Is<std::sync::Arc<str>> { x } }
pin! { use segue_wire::PeerSettings as _; }
pin! { fn f(x: Is<segue_wire::PeerSettings>) -> Is<segue_core::PeerSettings> { x } }
pin! { use segue_wire::Protocol as _; }
pin! { use segue_wire::Question as _; }
pin! { fn f(x: Is<segue_wire::Question>) -> Is<segue_core::Question> { x } }
pin! { use segue_wire::Refusal as _; }
pin! { fn f(x: Is<segue_wire::Refusal>) -> Is<segue_core::Refusal> { x } }
pin! { use segue_wire::Release as _; }
pin! { fn f(x: Is<segue_wire::Release>) -> Is<segue_core::Release> { x } }
pin! { use segue_wire::Reply as _; }
pin! { fn f(x: Is<segue_wire::Reply>) -> Is<segue_core::Reply> { x } }
pin! { use segue_wire::RoleMessage as _; }
pin! { fn f(x: Is<segue_wire::RoleMessage>) -> Is<segue_core::RoleMessage> { x } }
pin! { use segue_wire::SecondConnection as _; }
pin! { fn f(x: Is<segue_wire::SecondConnection>) -> Is<segue_core::SecondConnection> { x } }
pin! { use segue_wire::Session as _; }
pin! { use segue_wire::Shadowed as _; }
pin! { fn f(x: Is<segue_wire::Shadowed>) -> Is<segue_core::Shadowed> { x } }
pin! { use segue_wire::Side as _; }
pin! { fn f(x: Is<segue_wire::Side>) -> Is<segue_core::Side> { x } }
pin! { use segue_wire::StreamKey as _; }
pin! { fn f(x: Is<segue_wire::StreamKey>) -> Is<segue_core::StreamKey> { x } }
pin! { use segue_wire::StreamPosition as _; }
pin! { fn f(x: Is<segue_wire::StreamPosition>) -> Is<segue_core::StreamPosition> { x } }
pin! { use segue_wire::TappedMessage as _; }
pin! { fn f(x: Is<segue_wire::TappedMessage>) -> Is<segue_core::TappedMessage> { x } }
pin! { use segue_wire::TappedWord as _; }
pin! { fn f(x: Is<segue_wire::TappedWord>) -> Is<segue_core::TappedWord> { x } }
pin! { use segue_wire::UnknownSetting as _; }
pin! { fn f(x: Is<segue_wire::UnknownSetting>) -> Is<segue_core::UnknownSetting> { x } }
pin! { use segue_wire::Untold as _; }
pin! { fn f(x: Is<segue_wire::Untold>) -> Is<segue_core::Untold> { x } }
pin! { use segue_wire::Verdict as _; }
pin! { fn f(x: Is<segue_wire::Verdict>) -> Is<segue_core::Verdict> { x } }
pin! { use segue_wire::buffer as _; }
pin! { use segue_wire::buffer::reserve_sparingly as _; }
pin! { fn f(a0: &mut bytes::BytesMut, a1: usize) { segue_wire::buffer::reserve_sparingly(a0, a1) } }
pin! { use segue_wire::buffer::shrink as _; }
pin! { fn f(a0: &mut bytes::BytesMut) { segue_wire::buffer::shrink(a0) } }
pin! { use segue_wire::buffer::take as _; }
pin! { fn f(a0: &mut bytes::BytesMut) -> bytes::BytesMut { segue_wire::buffer::take(a0) } }
pin! { use segue_wire::buffer::used_bytes as _; }
pin! { fn f(a0: &bytes::BytesMut) -> usize { segue_wire::buffer::used_bytes(a0) } }
pin! { use segue_wire::capabilities as _; }
pin! { use segue_wire::capabilities::Capabilities as _; }
pin! { fn f(x: Is<segue_wire::capabilities::Capabilities>) -> Is<segue_core::Capabilities> { x } }
pin! { use segue_wire::capabilities::Capability as _; }
pin! { fn f(x: Is<segue_wire::capabilities::Capability>) -> Is<segue_core::Capability> { x } }
pin! { use segue_wire::capabilities::Fact as _; }
pin! { fn f(x: Is<segue_wire::capabilities::Fact>) -> Is<segue_core::Fact> { x } }
pin! { use segue_wire::capabilities::Module as _; }
pin! { fn f(x: Is<segue_wire::capabilities::Module>) -> Is<segue_core::Module> { x } }
pin! { use segue_wire::capabilities::Reply as _; }
pin! { fn f(x: Is<segue_wire::capabilities::Reply>) -> Is<segue_core::Reply> { x } }
pin! { use segue_wire::capabilities::Untold as _; }
pin! { fn f(x: Is<segue_wire::capabilities::Untold>) -> Is<segue_core::Untold> { x } }
pin! { use segue_wire::capabilities::includes as _; }
pin! { const fn f(a0: u64, a1: u64) -> bool { segue_wire::capabilities::includes(a0, a1) } }
pin! { use segue_wire::carry as _; }
pin! { use segue_wire::carry::Carrier as _; }
pin! { use segue_wire::carry::Confirmations as _; }
pin! { use segue_wire::carry::Cursor as _; }
pin! { fn f(x: Is<segue_wire::carry::Cursor>) -> Is<segue_core::carry::Cursor> { x } }
pin! { use segue_wire::carry::Memory as _; }
pin! { use segue_wire::carry::Origin as _; }
pin! { fn f(x: Is<segue_wire::carry::Origin>) -> Is<segue_core::carry::Origin> { x } }
pin! { use segue_wire::carry::Output as _; }
pin! { fn f(x: Is<segue_wire::carry::Output>) -> Is<segue_core::carry::Output> { x } }
pin! { use segue_wire::carry::PROBE_CLIENT as _; }
pin! { const _: &str = segue_wire::carry::PROBE_CLIENT; }
pin! { use segue_wire::carry::Pace as _; }
pin! { fn f(x: Is<segue_wire::carry::Pace>) -> Is<segue_core::carry::Pace> { x } }
pin! { use segue_wire::carry::Part as _; }
pin! { fn f(x: Is<segue_wire::carry::Part>) -> Is<segue_core::carry::Part> { x } }
pin! { use segue_wire::carry::Replay as _; }
pin! { fn f(x: Is<segue_wire::carry::Replay>) -> Is<segue_core::carry::Replay> { x } }
pin! { use segue_wire::carry::Script as _; }
pin! { fn f(x: Is<segue_wire::carry::Script>) -> Is<segue_core::carry::Script> { x } }
pin! { use segue_wire::carry::Standing as _; }
pin! { fn f(x: Is<segue_wire::carry::Standing>) -> Is<segue_core::carry::Standing> { x } }
pin! { use segue_wire::change as _; }
pin! { use segue_wire::change::Change as _; }
pin! { fn f(x: Is<segue_wire::change::Change>) -> Is<segue_core::Change> { x } }
pin! { use segue_wire::change::LossKind as _; }
pin! { fn f(x: Is<segue_wire::change::LossKind>) -> Is<segue_core::LossKind> { x } }
pin! { use segue_wire::change::Part as _; }
pin! { fn f(x: Is<segue_wire::change::Part>) -> Is<segue_core::Part> { x } }
pin! { use segue_wire::effect as _; }
pin! { use segue_wire::effect::Answer as _; }
pin! { fn f(x: Is<segue_wire::effect::Answer>) -> Is<segue_core::Answer> { x } }
pin! { use segue_wire::effect::CommandNames as _; }
pin! { fn f(x: Is<segue_wire::effect::CommandNames>) -> Is<std::result::Result<std::vec::Vec<std::option::Option<std::string::String>>, std::string::String>> { x } }
pin! { use segue_wire::effect::Content as _; }
pin! { fn f(x: Is<segue_wire::effect::Content>) -> Is<segue_core::Content> { x } }
pin! { use segue_wire::effect::Effect as _; }
pin! { fn f(x: Is<segue_wire::effect::Effect>) -> Is<segue_core::Effect> { x } }
pin! { use segue_wire::effect::Effects as _; }
pin! { fn f(x: Is<segue_wire::effect::Effects>) -> Is<segue_core::Effects> { x } }
pin! { use segue_wire::effect::End as _; }
pin! { fn f(x: Is<segue_wire::effect::End>) -> Is<segue_core::End> { x } }
pin! { use segue_wire::effect::Held as _; }
pin! { fn f(x: Is<segue_wire::effect::Held>) -> Is<segue_core::Held> { x } }
pin! { use segue_wire::effect::Note as _; }
pin! { fn f(x: Is<segue_wire::effect::Note>) -> Is<segue_core::Note> { x } }
pin! { use segue_wire::effect::PeerName as _; }
pin! { fn f(x: Is<segue_wire::effect::PeerName>) -> Is<std::sync::Arc<str>> { x } }
pin! { use segue_wire::effect::Question as _; }
pin! { fn f(x: Is<segue_wire::effect::Question>) -> Is<segue_core::Question> { x } }
pin! { use segue_wire::effect::RoleMessage as _; }
pin! { fn f(x: Is<segue_wire::effect::RoleMessage>) -> Is<segue_core::RoleMessage> { x } }
pin! { use segue_wire::effect::Shadowed as _; }
pin! { fn f(x: Is<segue_wire::effect::Shadowed>) -> Is<segue_core::Shadowed> { x } }
pin! { use segue_wire::effect::StreamKey as _; }
pin! { fn f(x: Is<segue_wire::effect::StreamKey>) -> Is<segue_core::StreamKey> { x } }
pin! { use segue_wire::fault as _; }
pin! { use segue_wire::fault::Fault as _; }
pin! { fn f(x: Is<segue_wire::fault::Fault>) -> Is<segue_core::Fault> { x } }
pin! { use segue_wire::fault::FaultKind as _; }
pin! { fn f(x: Is<segue_wire::fault::FaultKind>) -> Is<segue_core::FaultKind> { x } }
pin! { use segue_wire::fault::Refusal as _; }
pin! { fn f(x: Is<segue_wire::fault::Refusal>) -> Is<segue_core::Refusal> { x } }
pin! { use segue_wire::limits as _; }
pin! { use segue_wire::limits::Limits as _; }
pin! { fn f(x: Is<segue_wire::limits::Limits>) -> Is<segue_core::Limits> { x } }
pin! { use segue_wire::loss as _; }
pin! { use segue_wire::loss::Grade as _; }
pin! { fn f(x: Is<segue_wire::loss::Grade>) -> Is<segue_core::Grade> { x } }
pin! { use segue_wire::loss::Loss as _; }
pin! { fn f(x: Is<segue_wire::loss::Loss>) -> Is<segue_core::Loss> { x } }
pin! { use segue_wire::loss::LossPolicy as _; }
pin! { fn f(x: Is<segue_wire::loss::LossPolicy>) -> Is<segue_core::LossPolicy> { x } }
pin! { use segue_wire::protocol as _; }
pin! { use segue_wire::protocol::Flow as _; }
pin! { fn f(x: Is<segue_wire::protocol::Flow>) -> Is<segue_core::Flow> { x } }
pin! { use segue_wire::protocol::Hints as _; }
pin! { fn f(x: Is<segue_wire::protocol::Hints>) -> Is<segue_core::Hints> { x } }
pin! { use segue_wire::protocol::Mode as _; }
pin! { fn f(x: Is<segue_wire::protocol::Mode>) -> Is<segue_core::Mode> { x } }
pin! { use segue_wire::protocol::PeerSettings as _; }
pin! { fn f(x: Is<segue_wire::protocol::PeerSettings>) -> Is<segue_core::PeerSettings> { x } }
pin! { use segue_wire::protocol::Protocol as _; }
pin! { use segue_wire::protocol::SecondConnection as _; }
pin! { fn f(x: Is<segue_wire::protocol::SecondConnection>) -> Is<segue_core::SecondConnection> { x } }
pin! { use segue_wire::protocol::Session as _; }
pin! { use segue_wire::protocol::StreamPosition as _; }
pin! { fn f(x: Is<segue_wire::protocol::StreamPosition>) -> Is<segue_core::StreamPosition> { x } }
pin! { use segue_wire::protocol::UnknownSetting as _; }
pin! { fn f(x: Is<segue_wire::protocol::UnknownSetting>) -> Is<segue_core::UnknownSetting> { x } }
pin! { use segue_wire::release as _; }
pin! { use segue_wire::release::ParseReleaseError as _; }
pin! { fn f(x: Is<segue_wire::release::ParseReleaseError>) -> Is<segue_core::ParseReleaseError> { x } }
pin! { use segue_wire::release::Release as _; }
pin! { fn f(x: Is<segue_wire::release::Release>) -> Is<segue_core::Release> { x } }
pin! { use segue_wire::release::Verdict as _; }
pin! { fn f(x: Is<segue_wire::release::Verdict>) -> Is<segue_core::Verdict> { x } }
pin! { use segue_wire::tap as _; }
pin! { use segue_wire::tap::Excerpt as _; }
pin! { fn f(x: Is<segue_wire::tap::Excerpt>) -> Is<segue_core::tap::Excerpt> { x } }
pin! { use segue_wire::tap::TappedMessage as _; }
pin! { fn f(x: Is<segue_wire::tap::TappedMessage>) -> Is<segue_core::TappedMessage> { x } }
pin! { use segue_wire::tap::TappedWord as _; }
pin! { fn f(x: Is<segue_wire::tap::TappedWord>) -> Is<segue_core::TappedWord> { x } }
pin! { fn f(x: &segue_api::facts::Inquiry) { if let segue_api::facts::Inquiry { number: a0, awaited: a1, readers: a2, holds_until_ms: a3, .. } = x { is!(a0, u64); is!(a1, std::collections::BTreeSet<segue_core::PeerName>); is!(a2, std::collections::BTreeSet<segue_core::PeerName>); is!(a3, std::option::Option<u64>); } } }
pin! { fn f(x: segue_api::facts::Inquiry) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::facts::Inquiry) -> impl serde::de::Deserialize<'de> where segue_api::facts::Inquiry: std::default::Default { x } }
pin! { fn f(x: &segue_assessment::Assessment) { if let segue_assessment::Assessment { release: a0, answer: a1, findings: a2, .. } = x { is!(a0, std::string::String); is!(a1, segue_assessment::Answer); is!(a2, std::vec::Vec<segue_assessment::Finding>); } } }
pin! { fn f(a0: std::string::String, a1: std::vec::Vec<segue_assessment::Finding>) -> segue_assessment::Assessment { <segue_assessment::Assessment>::new(a0, a1) } }
pin! { fn f(a0: std::string::String, a1: &segue_assessment::Counters, a2: &segue_assessment::Reading) -> segue_assessment::Assessment { <segue_assessment::Assessment>::of_server(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_assessment::Assessment) -> impl std::iter::Iterator<Item = &'this segue_assessment::Finding> { <segue_assessment::Assessment>::concerns(a0) } }
pin! { fn f<'this>(a0: &'this segue_assessment::Assessment, a1: segue_assessment::Topic) -> segue_assessment::Answer { <segue_assessment::Assessment>::answer_on(a0, a1) } }
pin! { fn f(x: segue_assessment::Assessment) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Assessment) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f() { is!(&<segue_assessment::Answer>::ALL, [segue_assessment::Answer; 3]); } }
pin! { const fn f(a0: segue_assessment::Answer) -> &'static str { <segue_assessment::Answer>::label(a0) } }
pin! { fn f(x: segue_assessment::Answer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Answer) -> impl serde::de::Deserialize<'de> { x } }
pin! { const fn f(a0: segue_assessment::Topic) -> &'static str { <segue_assessment::Topic>::label(a0) } }
pin! { fn f(x: segue_assessment::Topic) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Topic) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_assessment::Finding) { if let segue_assessment::Finding { topic: a0, answer: a1, node: a2, text: a3, remedy: a4, at_ms: a5, lost: a6, .. } = x { is!(a0, segue_assessment::Topic); is!(a1, segue_assessment::Answer); is!(a2, std::option::Option<std::string::String>); is!(a3, std::string::String); is!(a4, std::option::Option<std::string::String>); is!(a5, std::option::Option<u64>); is!(a6, std::vec::Vec<segue_assessment::LostKind>); } } }
pin! { fn f(a0: &str, a1: &segue_assessment::Usage, a2: std::result::Result<&segue_assessment::MemoryEstimate, &str>) -> segue_assessment::Finding { <segue_assessment::Finding>::of_memory(a0, a1, a2) } }
pin! { const fn f(a0: segue_assessment::Topic, a1: segue_assessment::Answer, a2: std::string::String) -> segue_assessment::Finding { <segue_assessment::Finding>::new(a0, a1, a2) } }
pin! { fn f(a0: segue_assessment::Finding, a1: &str) -> segue_assessment::Finding { <segue_assessment::Finding>::with_remedy(a0, a1) } }
pin! { fn f(a0: segue_assessment::Finding, a1: &str) -> segue_assessment::Finding { <segue_assessment::Finding>::on(a0, a1) } }
pin! { fn f(a0: &str, a1: std::result::Result<&segue_assessment::Content, &str>) -> segue_assessment::Finding { <segue_assessment::Finding>::of_content(a0, a1) } }
pin! { fn f(a0: &str, a1: &std::collections::BTreeSet<std::string::String>) -> std::option::Option<segue_assessment::Finding> { <segue_assessment::Finding>::of_commands(a0, a1) } }
pin! { fn f(a0: &segue_assessment::Counters) -> std::option::Option<segue_assessment::Finding> { <segue_assessment::Finding>::of_caveat(a0) } }
pin! { fn f<'this>(a0: &'this segue_assessment::Finding) -> std::string::String { <segue_assessment::Finding>::message(a0) } }
pin! { fn f(x: segue_assessment::Finding) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Finding) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_assessment::Counters) { if let segue_assessment::Counters { usage: a0, newer_commands: a1, caveat: a2, newer_writes: a3, run: a4, .. } = x { is!(a0, segue_assessment::Usage); is!(a1, std::collections::BTreeSet<std::string::String>); is!(a2, std::option::Option<std::string::String>); is!(a3, u64); is!(a4, std::string::String); } } }
pin! { fn f(x: segue_assessment::Counters) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Counters) -> impl serde::de::Deserialize<'de> where segue_assessment::Counters: std::default::Default { x } }
pin! { fn f(x: &segue_assessment::Usage) { if let segue_assessment::Usage { keys: a0, data_bytes: a1, buffer_bytes: a2, unallocated_bytes: a3, limit_bytes: a4, evicts: a5, needs_ttl: a6, is_full: a7, spare_bytes: a8, .. } = x { is!(a0, u64); is!(a1, u64); is!(a2, u64); is!(a3, u64); is!(a4, std::option::Option<u64>); is!(a5, bool); is!(a6, bool); is!(a7, bool); is!(a8, std::option::Option<u64>); } } }
pin! { const fn f<'this>(a0: &'this segue_assessment::Usage) -> u64 { <segue_assessment::Usage>::used_bytes(a0) } }
pin! { fn f<'this>(a0: &'this segue_assessment::Usage) -> bool { <segue_assessment::Usage>::is_far_below_limits(a0) } }
pin! { fn f<'this>(a0: &'this segue_assessment::Usage, a1: &segue_assessment::Usage) -> std::option::Option<std::string::String> { <segue_assessment::Usage>::overflow(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_assessment::Usage, a1: &segue_assessment::Usage) -> bool { <segue_assessment::Usage>::differs_from(a0, a1) } }
pin! { fn f(x: segue_assessment::Usage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Usage) -> impl serde::de::Deserialize<'de> where segue_assessment::Usage: std::default::Default { x } }
pin! { fn f(x: &segue_assessment::Content) { if let segue_assessment::Content { at_ms: a0, keys: a1, kinds: a2, list: a3, .. } = x { is!(a0, u64); is!(a1, u64); is!(a2, std::vec::Vec<segue_assessment::LostKind>); is!(a3, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue_assessment::Content) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Content) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_assessment::LostKind) { if let segue_assessment::LostKind { kind: a0, count: a1, fix: a2, examples: a3, .. } = x { is!(a0, std::string::String); is!(a1, u64); is!(a2, std::string::String); is!(a3, std::vec::Vec<segue_assessment::LostItem>); } } }
pin! { fn f(x: segue_assessment::LostKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { x } }
pin! { fn f<'de>(x: segue_assessment::LostKind) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_assessment::LostItem) { if let segue_assessment::LostItem { key: a0, db: a1, .. } = x { is!(a0, std::string::String); is!(a1, std::option::Option<u64>); } } }
pin! { fn f(x: segue_assessment::LostItem) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { x } }
pin! { fn f<'de>(x: segue_assessment::LostItem) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_assessment::MemoryEstimate) { if let segue_assessment::MemoryEstimate { at_ms: a0, method: a1, bytes: a2, present_bytes: a3, .. } = x { is!(a0, u64); is!(a1, segue_assessment::Method); is!(a2, u64); is!(a3, u64); } } }
pin! { fn f(a0: segue_assessment::MemoryEstimate, a1: &segue_assessment::Usage) -> std::option::Option<segue_assessment::MemoryEstimate> { <segue_assessment::MemoryEstimate>::updated(a0, a1) } }
pin! { fn f(x: segue_assessment::MemoryEstimate) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::MemoryEstimate) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: segue_assessment::Method) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Method) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_assessment::Reading) { if let segue_assessment::Reading { content: a0, need: a1, .. } = x { is!(a0, std::result::Result<segue_assessment::Content, std::string::String>); is!(a1, std::result::Result<segue_assessment::MemoryEstimate, std::string::String>); } } }
pin! { fn f(a0: std::string::String) -> segue_assessment::Reading { <segue_assessment::Reading>::failed(a0) } }
pin! { fn f(x: segue_assessment::Reading) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_assessment::Reading) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_api::routes::Route) { if let segue_api::routes::Route { node: a0, way: a1, clients: a2, is_in_use: a3, outlook: a4, probed: a5, .. } = x { is!(a0, segue_core::PeerName); is!(a1, segue_api::routes::RouteKind); is!(a2, std::option::Option<usize>); is!(a3, bool); is!(a4, segue_api::routes::Outlook); is!(a5, segue_api::routes::Probed); } } }
pin! { fn f<'this>(a0: &'this segue_api::routes::Route) -> bool { <segue_api::routes::Route>::is_broken(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::routes::Route) -> std::string::String { <segue_api::routes::Route>::describe_failure(a0) } }
pin! { fn f(x: segue_api::routes::Route) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { x } }
pin! { fn f<'de>(x: segue_api::routes::Route) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_api::routes::Probed) { if let segue_api::routes::Probed { has_worked: a0, longest_gap_ms: a1, lost_writes: a2, is_incomplete: a3, failure: a4, .. } = x { is!(a0, bool); is!(a1, u64); is!(a2, u64); is!(a3, bool); is!(a4, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue_api::routes::Probed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::routes::Probed) -> impl serde::de::Deserialize<'de> where segue_api::routes::Probed: std::default::Default { x } }
pin! { const fn f(a0: segue_api::routes::Outlook) -> &'static str { <segue_api::routes::Outlook>::describe(a0) } }
pin! { fn f(x: segue_api::routes::Outlook) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::routes::Outlook) -> impl serde::de::Deserialize<'de> { x } }
pin! { const fn f<'this>(a0: &'this segue_api::routes::RouteKind) -> bool { <segue_api::routes::RouteKind>::is_unit(a0) } }
pin! { fn f(x: segue_api::routes::RouteKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize + std::fmt::Display { x } }
pin! { fn f<'de>(x: segue_api::routes::RouteKind) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_api::cause_code::CauseCode) { if let segue_api::cause_code::CauseCode { .. } = x { } } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::AWAITING_MESH, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::CHANGED_OUTSIDE, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::CONTENT, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::FLOATING_ADDRESS, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::KEY_RIGHTS, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::LOGIN_REJECTED, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::MEMORY, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::MIN_REPLICAS, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::ONLY_COPY, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::OUTSIDE_REPLICA, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::PROBE, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::PROMOTION_FAILED, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::RECONNECTING, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::ROLE_NOT_RETURNED, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::ROLES_UNSETTLED, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::ROLLBACK_MEMORY, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::ROUTE_BROKEN, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::RULES_MISSING, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::SAVING, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::SERVER_ERROR, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::SIDECAR_SLOW, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::STEP_TIMEOUT, segue_api::cause_code::CauseCode); } }
pin! { fn f() { is!(&<segue_api::cause_code::CauseCode>::STRANDED_CLIENTS, segue_api::cause_code::CauseCode); } }
pin! { fn f() -> std::vec::Vec<segue_api::cause_code::Explained> { <segue_api::cause_code::CauseCode>::added() } }
pin! { fn f() -> std::vec::Vec<segue_api::cause_code::Explained> { <segue_api::cause_code::CauseCode>::table() } }
pin! { const fn f(a0: segue::api::code::Code) -> segue_api::cause_code::CauseCode { <segue_api::cause_code::CauseCode>::of(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::cause_code::CauseCode) -> &'this str { <segue_api::cause_code::CauseCode>::label(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::cause_code::CauseCode) -> std::option::Option<segue::api::code::Code> { <segue_api::cause_code::CauseCode>::released(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::cause_code::CauseCode) -> &'static str { <segue_api::cause_code::CauseCode>::remedy(a0) } }
pin! { fn f(x: segue_api::cause_code::CauseCode) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize + std::convert::From<segue::api::code::Code> + std::fmt::Display { x } }
pin! { fn f<'de>(x: segue_api::cause_code::CauseCode) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_api::cause_code::Explained) { if let segue_api::cause_code::Explained { code: a0, meaning: a1, remedy: a2, .. } = x { is!(a0, segue_api::cause_code::CauseCode); is!(a1, &'static str); is!(a2, &'static str); } } }
pin! { fn f(x: segue_api::cause_code::Explained) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { fn f(x: &segue_api::facts::Facts) { if let segue_api::facts::Facts { failovers: a0, waived: a1, halt: a2, nodes: a3, evidence: a4, inquiry: a5, consent: a6, routes: a7, .. } = x { is!(a0, usize); is!(a1, std::collections::BTreeSet<segue_api::cause_code::CauseCode>); is!(a2, std::option::Option<segue_api::cause_code::CauseCode>); is!(a3, std::collections::BTreeMap<segue_core::PeerName, segue_api::cause_code::CauseCode>); is!(a4, std::collections::BTreeMap<segue_core::PeerName, segue_api::facts::Evidence>); is!(a5, std::option::Option<segue_api::facts::Inquiry>); is!(a6, std::option::Option<segue_api::facts::Consent>); is!(a7, std::collections::BTreeMap<segue_core::PeerName, std::vec::Vec<segue_api::routes::Route>>); } } }
pin! { fn f<'this>(a0: &'this segue_api::facts::Facts) -> impl std::iter::Iterator<Item = &'this segue_api::routes::Route> { <segue_api::facts::Facts>::routes(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::facts::Facts) -> impl std::iter::Iterator<Item = &'this segue_api::routes::Route> { <segue_api::facts::Facts>::broken_routes(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::facts::Facts) -> bool { <segue_api::facts::Facts>::is_master_failing(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::facts::Facts) -> std::option::Option<&'this segue_api::routes::Route> { <segue_api::facts::Facts>::slowest_route(a0) } }
pin! { fn f<'this>(a0: &'this segue_api::facts::Facts) -> u64 { <segue_api::facts::Facts>::lost_probe_writes(a0) } }
pin! { fn f(x: segue_api::facts::Facts) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::facts::Facts) -> impl serde::de::Deserialize<'de> where segue_api::facts::Facts: std::default::Default { x } }
pin! { fn f(x: &segue_api::facts::Consent) { if let segue_api::facts::Consent { accepts_losses: a0, concerns: a1, .. } = x { is!(a0, bool); is!(a1, std::vec::Vec<segue_assessment::Finding>); } } }
pin! { fn f(x: segue_api::facts::Consent) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::facts::Consent) -> impl serde::de::Deserialize<'de> where segue_api::facts::Consent: std::default::Default { x } }
pin! { fn f(x: &segue_api::facts::Evidence) { if let segue_api::facts::Evidence { signs: a0, may_have_newer_content: a1, content: a2, need: a3, unweighed: a4, build_problem: a5, untranslated: a6, .. } = x { is!(a0, segue_assessment::Counters); is!(a1, bool); is!(a2, std::option::Option<std::result::Result<segue_assessment::Content, std::string::String>>); is!(a3, std::option::Option<segue_assessment::MemoryEstimate>); is!(a4, std::option::Option<std::string::String>); is!(a5, std::option::Option<std::string::String>); is!(a6, std::option::Option<std::string::String>); } } }
pin! { fn f(x: segue_api::facts::Evidence) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::facts::Evidence) -> impl serde::de::Deserialize<'de> where segue_api::facts::Evidence: std::default::Default { x } }
pin! { fn f(x: &segue_upgrade::roles::Restarts) { if let segue_upgrade::roles::Restarts { deposed: a0, from_log: a1, .. } = x { is!(a0, std::option::Option<segue_core::PeerName>); is!(a1, std::collections::BTreeSet<segue_core::PeerName>); } } }
pin! { fn f(x: segue_upgrade::roles::Restarts) -> impl std::clone::Clone + std::fmt::Debug + std::default::Default { x } }
pin! { fn f(x: &segue_family_redis::info::Info) { if let segue_family_redis::info::Info { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info, a1: &str) -> std::option::Option<&'this str> { <segue_family_redis::info::Info>::get(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<segue::stores::driver::ServerVersion> { <segue_family_redis::info::Info>::version(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<segue_core::Release> { <segue_family_redis::info::Info>::release(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info, a1: &segue_core::Release) -> bool { <segue_family_redis::info::Info>::is_readable_by(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> bool { <segue_family_redis::info::Info>::can_pause_writes_only(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> bool { <segue_family_redis::info::Info>::obeys_scripts_of_master(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info, a1: u32, a2: u32) -> bool { <segue_family_redis::info::Info>::is_since(a0, a1, a2) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<segue::stores::driver::StoreStatus> { <segue_family_redis::info::Info>::status(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> usize { <segue_family_redis::info::Info>::prompt_replicas(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> bool { <segue_family_redis::info::Info>::is_saving(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> bool { <segue_family_redis::info::Info>::is_of_cluster(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info, a1: &str) -> bool { <segue_family_redis::info::Info>::has_followed_since(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<segue_store::dataset::Dataset> { <segue_family_redis::info::Info>::dataset(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> u64 { <segue_family_redis::info::Info>::keys(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> bool { <segue_family_redis::info::Info>::has_added_modules(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> bool { <segue_family_redis::info::Info>::is_master(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<segue::config::StoreAddress> { <segue_family_redis::info::Info>::follows(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<u64> { <segue_family_redis::info::Info>::offset(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<&'this str> { <segue_family_redis::info::Info>::replication_id(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> bool { <segue_family_redis::info::Info>::is_failing_over(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> u64 { <segue_family_redis::info::Info>::expiring_keys(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::vec::Vec<(u64, u64)> { <segue_family_redis::info::Info>::databases(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::vec::Vec<(&'this str, u64)> { <segue_family_redis::info::Info>::calls(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::vec::Vec<segue_family_redis::info::ReplicaLine> { <segue_family_redis::info::Info>::replicas(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info, a1: u64) -> bool { <segue_family_redis::info::Info>::may_withhold_stream(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info, a1: &str) -> u64 { <segue_family_redis::info::Info>::number(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> u64 { <segue_family_redis::info::Info>::dataset_bytes(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info) -> std::option::Option<&'this str> { <segue_family_redis::info::Info>::build_id(a0) } }
pin! { fn f<'this>(a0: &'this segue_family_redis::info::Info, a1: &str) -> bool { <segue_family_redis::info::Info>::is_set(a0, a1) } }
pin! { fn f(x: segue::stores::redis::rehearsal::Load) -> impl std::convert::From<&'static segue_family_redis::info::Info> { x } }
pin! { fn f(x: segue_family_redis::info::Info) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::convert::From<std::string::String> { x } }
pin! { fn f(x: &segue_family_redis::info::ReplicaLine) { if let segue_family_redis::info::ReplicaLine { ip: a0, port: a1, online: a2, offset: a3, .. } = x { is!(a0, std::string::String); is!(a1, u16); is!(a2, bool); is!(a3, u64); } } }
pin! { fn f(x: segue_family_redis::info::ReplicaLine) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: &segue_store::dataset::Dataset) { if let segue_store::dataset::Dataset { keys: a0, history: a1, earlier_history: a2, run: a3, uptime: a4, unlinked_for: a5, .. } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::option::Option<std::string::String>); is!(a3, std::string::String); is!(a4, std::time::Duration); is!(a5, std::time::Duration); } } }
pin! { fn f<'this>(a0: &'this segue_store::dataset::Dataset, a1: &segue_store::dataset::Dataset) -> bool { <segue_store::dataset::Dataset>::is_wiped_by(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_store::dataset::Dataset, a1: &segue_store::dataset::Dataset) -> bool { <segue_store::dataset::Dataset>::would_be_replaced_by(a0, a1) } }
pin! { fn f<'this>(a0: &'this segue_store::dataset::Dataset, a1: &segue_store::dataset::Dataset) -> bool { <segue_store::dataset::Dataset>::descends_from(a0, a1) } }
pin! { fn f(x: segue_store::dataset::Dataset) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: segue_store::master_finder::Finding) -> impl std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: &segue_store::carried::ClientImpact) { if let segue_store::carried::ClientImpact { longest_wait: a0, disconnected: a1, .. } = x { is!(a0, std::time::Duration); is!(a1, usize); } } }
pin! { fn f<'this>(a0: &'this segue_store::carried::ClientImpact) -> std::option::Option<std::string::String> { <segue_store::carried::ClientImpact>::disconnections(a0) } }
pin! { fn f(x: segue_store::carried::ClientImpact) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: segue_store::switchover::Party) -> impl std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f<'a>(x: &segue_store::position::Position<'a>) { if let segue_store::position::Position { .. } = x { } } }
pin! { const fn f<'a>(a0: &'a str, a1: u64) -> segue_store::position::Position<'a> { <segue_store::position::Position<'a>>::new(a0, a1) } }
pin! { fn f<'a, 'this>(a0: &'this segue_store::position::Position<'a>, a1: &segue_store::position::Position<'a>) -> bool { <segue_store::position::Position<'a>>::shares_history(a0, a1) } }
pin! { const fn f<'a, 'this>(a0: &'this segue_store::position::Position<'a>) -> u64 { <segue_store::position::Position<'a>>::rank(a0) } }
pin! { fn f<'a, 'this>(a0: &'this segue_store::position::Position<'a>, a1: &segue_store::position::Position<'a>) -> segue_store::position::Progress { <segue_store::position::Position<'a>>::bytes_behind(a0, a1) } }
pin! { fn f<'a>(x: segue_store::position::Position<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { const fn f(a0: segue_store::position::Progress) -> std::option::Option<u64> { <segue_store::position::Progress>::bytes_behind(a0) } }
pin! { fn f(x: segue_store::position::Progress) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: &segue_store::origin::Origin) { if let segue_store::origin::Origin { has_configured_role: a0, has_data_from_log: a1, .. } = x { is!(a0, bool); is!(a1, bool); } } }
pin! { fn f(x: segue_store::origin::Origin) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: &segue_store::master_choice::Ruling) { if let segue_store::master_choice::Ruling { master: a0, is_firm: a1, .. } = x { is!(a0, segue_core::PeerName); is!(a1, bool); } } }
pin! { fn f(x: segue_store::master_choice::Ruling) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: segue_store::master_choice::Role) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(a0: impl std::convert::Into<std::string::String>) -> segue_store::cause::StepError { <segue_store::cause::StepError>::not_yet(a0) } }
pin! { fn f(a0: impl std::convert::Into<std::string::String>) -> segue_store::cause::StepError { <segue_store::cause::StepError>::failed(a0) } }
pin! { fn f(a0: impl std::convert::Into<segue_api::cause_code::CauseCode>, a1: impl std::convert::Into<std::string::String>) -> segue_store::cause::StepError { <segue_store::cause::StepError>::waits(a0, a1) } }
pin! { fn f(a0: impl std::convert::Into<segue_api::cause_code::CauseCode>, a1: impl std::convert::Into<std::string::String>) -> segue_store::cause::StepError { <segue_store::cause::StepError>::fails(a0, a1) } }
pin! { fn f(a0: segue_store::cause::StepError, a1: impl std::convert::Into<segue_api::cause_code::CauseCode>) -> segue_store::cause::StepError { <segue_store::cause::StepError>::or_code(a0, a1) } }
pin! { fn f(a0: segue_store::cause::StepError) -> segue_store::cause::Cause { <segue_store::cause::StepError>::into_cause(a0) } }
pin! { fn f(x: segue::stores::driver::DriverError) -> impl std::convert::From<segue_store::cause::StepError> { x } }
pin! { fn f(x: segue_store::cause::StepError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display + std::convert::From<segue::stores::driver::DriverError> { x } }
pin! { fn f(x: segue_store::finding::Finding) -> impl std::convert::From<segue_store::cause::StepError> { x } }
pin! { fn f(x: &segue_store::finding::Finding) { if let segue_store::finding::Finding { severity: a0, code: a1, text: a2, remedy: a3, waiver: a4, setting: a5, .. } = x { is!(a0, segue_store::finding::Severity); is!(a1, std::option::Option<segue_api::cause_code::CauseCode>); is!(a2, std::string::String); is!(a3, std::option::Option<std::string::String>); is!(a4, std::option::Option<segue_api::cause_code::CauseCode>); is!(a5, std::option::Option<std::string::String>); } } }
pin! { fn f(a0: segue_store::finding::Severity, a1: impl std::fmt::Display) -> segue_store::finding::Finding { <segue_store::finding::Finding>::new(a0, a1) } }
pin! { fn f(a0: impl std::fmt::Display) -> segue_store::finding::Finding { <segue_store::finding::Finding>::passed(a0) } }
pin! { fn f(a0: impl std::fmt::Display) -> segue_store::finding::Finding { <segue_store::finding::Finding>::note(a0) } }
pin! { fn f(a0: impl std::convert::Into<segue_api::cause_code::CauseCode>, a1: impl std::fmt::Display) -> segue_store::finding::Finding { <segue_store::finding::Finding>::harm(a0, a1) } }
pin! { fn f(a0: segue_store::finding::Severity, a1: &segue_store::cause::Cause) -> segue_store::finding::Finding { <segue_store::finding::Finding>::of_cause(a0, a1) } }
pin! { fn f(a0: segue_store::finding::Finding, a1: impl std::fmt::Display) -> segue_store::finding::Finding { <segue_store::finding::Finding>::with_remedy(a0, a1) } }
pin! { fn f(a0: segue_store::finding::Finding, a1: segue_store::finding::Severity) -> segue_store::finding::Finding { <segue_store::finding::Finding>::with_severity(a0, a1) } }
pin! { fn f(x: segue_store::finding::Finding) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::convert::From<segue_store::cause::StepError> { x } }
pin! { const fn f(a0: segue_store::finding::Severity, a1: segue_store::finding::Occasion) -> segue_store::finding::Response { <segue_store::finding::Severity>::response(a0, a1) } }
pin! { fn f(x: segue_store::finding::Severity) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: segue_store::finding::Response) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord { x } }
pin! { fn f(x: segue_store::finding::Occasion) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f<'this>(a0: &'this segue_store::cause::Cause) -> std::option::Option<segue_api::cause_code::CauseCode> { <segue_store::cause::Cause>::any_code(a0) } }
pin! { const fn f<'this>(a0: &'this segue_store::cause::Cause) -> std::option::Option<segue::api::code::Code> { <segue_store::cause::Cause>::code(a0) } }
pin! { fn f<'this>(a0: &'this segue_store::cause::Cause) -> std::string::String { <segue_store::cause::Cause>::message(a0) } }
pin! { fn f(x: segue_store::cause::Cause) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { x } }
pin! { fn f(x: &segue_base::net::listening::ClientPort) { if let segue_base::net::listening::ClientPort { number: a0, tls: a1, .. } = x { is!(a0, u16); is!(a1, std::option::Option<segue::tls::TlsOptions>); } } }
pin! { fn f(x: segue_base::net::listening::ClientPort) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_base::net::listening::ClientPort) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_intercept::guard::ShutdownFlag) { if let segue_intercept::guard::ShutdownFlag { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue_intercept::guard::ShutdownFlag) { <segue_intercept::guard::ShutdownFlag>::raise(a0) } }
pin! { fn f(x: segue_intercept::guard::ShutdownFlag) -> impl std::clone::Clone + std::fmt::Debug + std::default::Default { x } }
pin! { fn f(x: &segue_family_redis::rehearse::ScratchCommand) { if let segue_family_redis::rehearse::ScratchCommand { .. } = x { } } }
pin! { fn f<'this>(a0: &'this segue_family_redis::rehearse::ScratchCommand) -> serde_json::Value { <segue_family_redis::rehearse::ScratchCommand>::to_json(a0) } }
pin! { fn f(x: segue_family_redis::rehearse::ScratchCommand) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(x: &segue_ops::init::hooks::Hook) { if let segue_ops::init::hooks::Hook { name: a0, words: a1, .. } = x { is!(a0, &'static str); is!(a1, std::vec::Vec<std::string::String>); } } }
pin! { fn f(x: segue_ops::init::hooks::Hook) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { x } }
pin! { fn f(a0: impl std::fmt::Display) -> segue_ops::Error { <segue_ops::Error>::invalid(a0) } }
pin! { fn f(a0: &str, a1: &std::path::Path) -> impl std::ops::Fn(std::io::Error) -> segue_ops::Error + std::marker::Copy { <segue_ops::Error>::cannot(a0, a1) } }
pin! { fn f(a0: impl std::fmt::Display) -> segue_ops::Error { <segue_ops::Error>::failed(a0) } }
pin! { fn f(x: segue_ops::Error) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<segue::config::ConfigError> { x } }
pin! { fn f(x: &segue_api::facts::FullStatus) { if let segue_api::facts::FullStatus { main: a0, facts: a1, journal_types: a2, rollback: a3, is_assessing: a4, settings: a5, .. } = x { is!(a0, segue::api::upgrade::UpgradeStatus); is!(a1, std::option::Option<segue_api::facts::Facts>); is!(a2, std::vec::Vec<segue_api::facts::LineType>); is!(a3, std::option::Option<segue_assessment::Assessment>); is!(a4, bool); is!(a5, std::collections::BTreeMap<segue_core::PeerName, segue_api::settings::NodeSettings>); } } }
pin! { fn f(x: segue_api::facts::FullStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + serde::Serialize + std::convert::From<segue::api::upgrade::UpgradeStatus> + std::ops::Deref<Target = segue::api::upgrade::UpgradeStatus> + std::ops::DerefMut { x } }
pin! { fn f<'de>(x: segue_api::facts::FullStatus) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_api::settings::NodeSettings) { if let segue_api::settings::NodeSettings { current: a0, lasting: a1, has_exceptions: a2, has_refused_reload: a3, returns_master: a4, .. } = x { is!(a0, segue_api::settings::Toggles); is!(a1, segue_api::settings::Toggles); is!(a2, bool); is!(a3, bool); is!(a4, std::option::Option<bool>); } } }
pin! { fn f(x: segue_api::settings::NodeSettings) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::convert::From<&'static segue::api::TranslationStatus> { x } }
pin! { fn f<'de>(x: segue_api::settings::NodeSettings) -> impl serde::de::Deserialize<'de> where segue_api::settings::NodeSettings: std::default::Default { x } }
pin! { fn f(x: &segue_api::settings::Toggles) { if let segue_api::settings::Toggles { mode: a0, loss: a1, .. } = x { is!(a0, std::string::String); is!(a1, std::string::String); } } }
pin! { fn f(x: segue_api::settings::Toggles) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::default::Default + std::fmt::Display { x } }
pin! { fn f<'de>(x: segue_api::settings::Toggles) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_api::facts::LineType) { if let segue_api::facts::LineType { kind: a0, step: a1, at: a2, ms: a3, .. } = x { is!(a0, segue_api::facts::LineKind); is!(a1, std::option::Option<std::string::String>); is!(a2, usize); is!(a3, std::option::Option<u64>); } } }
pin! { fn f(x: segue_api::facts::LineType) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::facts::LineType) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: segue_api::facts::LineKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::facts::LineKind) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f<'a>(x: &segue_store::upkeep::Roles<'a>) { if let segue_store::upkeep::Roles { peers: a0, replaces: a1, to: a2, ignored: a3, may_fix: a4, .. } = x { is!(a0, std::vec::Vec<segue_store::upkeep::Source>); is!(a1, std::option::Option<segue_core::PeerName>); is!(a2, std::option::Option<&'a segue_core::Release>); is!(a3, &'a [std::string::String]); is!(a4, bool); } } }
pin! { fn f<'a>(x: segue_store::upkeep::Roles<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { fn f(x: &segue_store::upkeep::Source) { if let segue_store::upkeep::Source { node: a0, store: a1, dial: a2, .. } = x { is!(a0, segue_core::PeerName); is!(a1, segue::config::StoreAddress); is!(a2, segue::config::StoreAddress); } } }
pin! { fn f(x: segue_store::upkeep::Source) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { x } }
pin! { fn f(x: &segue_api::remarks::Remarks) { if let segue_api::remarks::Remarks { restarts_master: a0, downtime_ms: a1, notes: a2, earlier: a3, checks: a4, routes: a5, journal_types: a6, .. } = x { is!(a0, bool); is!(a1, std::option::Option<u64>); is!(a2, std::vec::Vec<std::string::String>); is!(a3, std::vec::Vec<segue_api::remarks::EarlierUpgrade>); is!(a4, std::vec::Vec<segue_api::remarks::PlannedCheck>); is!(a5, std::vec::Vec<segue_api::routes::Route>); is!(a6, std::vec::Vec<segue_api::facts::LineType>); } } }
pin! { fn f(x: segue_api::remarks::Remarks) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::remarks::Remarks) -> impl serde::de::Deserialize<'de> where segue_api::remarks::Remarks: std::default::Default { x } }
pin! { fn f(x: &segue_api::remarks::PlannedCheck) { if let segue_api::remarks::PlannedCheck { node: a0, code: a1, problem: a2, unchecked: a3, waived: a4, .. } = x { is!(a0, std::string::String); is!(a1, std::option::Option<segue_api::cause_code::CauseCode>); is!(a2, std::string::String); is!(a3, bool); is!(a4, bool); } } }
pin! { fn f(x: segue_api::remarks::PlannedCheck) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::remarks::PlannedCheck) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_api::remarks::EarlierUpgrade) { if let segue_api::remarks::EarlierUpgrade { id: a0, from: a1, to: a2, phase: a3, reason: a4, started_at_ms: a5, ended_at_ms: a6, .. } = x { is!(a0, u64); is!(a1, std::string::String); is!(a2, std::string::String); is!(a3, std::string::String); is!(a4, std::option::Option<std::string::String>); is!(a5, std::option::Option<u64>); is!(a6, std::option::Option<u64>); } } }
pin! { fn f(x: segue_api::remarks::EarlierUpgrade) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_api::remarks::EarlierUpgrade) -> impl serde::de::Deserialize<'de> { x } }
pin! { fn f(x: &segue_store::control::ManagerProcess) { if let segue_store::control::ManagerProcess { name: a0, version: a1, is_beside_server: a2, .. } = x { is!(a0, std::string::String); is!(a1, std::option::Option<std::string::String>); is!(a2, bool); } } }
pin! { fn f(x: segue_store::control::ManagerProcess) -> impl std::clone::Clone + std::fmt::Debug { x } }
pin! { fn f(x: &segue_agent::mesh::report::Traffic) { if let segue_agent::mesh::report::Traffic { at_ms: a0, replicas: a1, tally: a2, .. } = x { is!(a0, u64); is!(a1, std::collections::BTreeMap<std::string::String, bool>); is!(a2, std::option::Option<segue::api::report::Tally>); } } }
pin! { fn f(x: segue_agent::mesh::report::Traffic) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { x } }
pin! { fn f<'de>(x: segue_agent::mesh::report::Traffic) -> impl serde::de::Deserialize<'de> { x } }
