//! Turns the status of an upgrade into its problems and its outcome, without any I/O.

pub mod causes;
pub mod line;
pub mod obstacles;
pub mod outcome;
pub mod problems;
