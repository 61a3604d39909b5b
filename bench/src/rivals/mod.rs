//! Other proxies that Segue is measured against, and etcd. They are fetched from Debian or PyPI, and not installed.

pub mod bare;
pub mod programs;
pub mod proxy;
pub mod usage;
