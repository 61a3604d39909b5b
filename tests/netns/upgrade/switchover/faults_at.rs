//! One test for each setup and command. Its cases are the victims and faults.

use super::{Result, Setup, Step, assert_step};

macro_rules! matrix {
    ($($name:ident: $setup:ident, $step:ident;)*) => {$(
        #[test]
        fn $name() -> Result<()> {
            assert_step(Setup::$setup, Step::$step)
        }
    )*};
}

matrix! {
    pause: Plain, Pause;
    demote: Plain, Demote;
    hold: Plain, Hold;
    promote: Plain, Promote;
    release: Plain, Release;
    follow: Plain, Follow;
    pause_with_sentinel: Sentinel, Pause;
    demote_with_sentinel: Sentinel, Demote;
    hold_with_sentinel: Sentinel, Hold;
    promote_with_sentinel: Sentinel, Promote;
    release_with_sentinel: Sentinel, Release;
    follow_with_sentinel: Sentinel, Follow;
    cluster_failover: Cluster, Failover;
    cluster_pause: Links, Pause;
    cluster_failover_force: Links, Force;
}
