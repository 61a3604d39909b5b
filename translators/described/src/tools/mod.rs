//! What `segue protocol` shows to the author of a description.

pub(crate) mod decode;
pub(crate) mod diff;
pub(crate) mod reader;
pub(crate) mod remark;
pub(crate) mod show;
pub(crate) mod value;
