//! Sentinel's hello message, in which each Sentinel announces itself and the server that it considers the master.

use std::str::FromStr;

use segue_config::StoreAddress;

/// The channel on which each Sentinel publishes a hello every 2 s, on every server that it monitors.
pub const CHANNEL: &str = "__sentinel__:hello";

/// A Sentinel hello message. Its wire format is `ip,port,run ID,current epoch,master name,master host,master port,config epoch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The address that the Sentinel listens on.
    pub sentinel: StoreAddress,
    pub run_id: String,
    pub current_epoch: u64,
    /// The master name under which the Sentinels monitor the master and its replicas.
    pub group: String,
    pub master: StoreAddress,
    /// The epoch of the failover that promoted `master`. A Sentinel that receives a hello with a higher epoch adopts that hello's
    /// master.
    pub config_epoch: u64,
    /// Whether a sidecar published this hello on the Sentinel's behalf, using [`Hello::with_master`].
    pub is_told: bool,
}

/// A leading zero on the current epoch, which marks a hello as published by a sidecar. Sentinels still parse the same number.
const TOLD: char = '0';

impl FromStr for Hello {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let fields: Vec<&str> = text.split(',').collect();
        let [host, port, run_id, current_epoch, group, master_host, master_port, config_epoch] = &*fields
        else {
            return Err(());
        };
        Ok(Self {
            sentinel: StoreAddress::from_parts(host, port).ok_or(())?,
            run_id: (*run_id).to_owned(),
            current_epoch: current_epoch.parse().map_err(drop)?,
            is_told: current_epoch.len() > 1 && current_epoch.starts_with(TOLD),
            group: (*group).to_owned(),
            master: StoreAddress::from_parts(master_host, master_port).ok_or(())?,
            config_epoch: config_epoch.parse().map_err(drop)?,
        })
    }
}

impl Hello {
    /// Builds a hello on this Sentinel's behalf that announces `master`, as if it had been promoted by a failover in `epoch`.
    pub fn with_master(&self, master: &StoreAddress, epoch: u64) -> String {
        let Self { sentinel, run_id, group, .. } = self;
        format!(
            "{},{},{run_id},{TOLD}{epoch},{group},{},{},{epoch}",
            sentinel.host(),
            sentinel.port(),
            master.host(),
            master.port()
        )
    }

    /// Builds a hello that raises the receiving Sentinel's current epoch to `epoch` without changing its master, and makes it
    /// drop the sender from its peers. This works by announcing an invalid port: the receiver removes a peer whose address has
    /// changed, and then fails to add it again.
    pub fn withdrawal(&self, epoch: u64) -> String {
        let Self { sentinel, run_id, group, master, .. } = self;
        format!("{},-1,{run_id},{epoch},{group},{},{},0", sentinel.host(), master.host(), master.port())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_is_read_and_written_as_sentinels_do() {
        let text = "10.0.0.9,26379,5f1c,7,cache,10.0.0.1,6379,6";
        let hello: Hello = text.parse().unwrap();
        assert_eq!((&*hello.group, hello.current_epoch, hello.config_epoch), ("cache", 7, 6));
        assert_eq!(hello.master, "10.0.0.1:6379".parse().unwrap());
        let new: StoreAddress = "[::2]:6380".parse().unwrap();
        let told = hello.with_master(&new, 9);
        assert_eq!(told, "10.0.0.9,26379,5f1c,09,cache,::2,6380,9");
        let told: Hello = told.parse().unwrap();
        assert_eq!((told.master, told.current_epoch, told.is_told), (new, 9, true));
        assert!(!hello.is_told && !text.replace(",7,", ",0,").parse::<Hello>().unwrap().is_told);
    }

    #[test]
    fn anything_else_on_the_channel_is_no_hello() {
        for text in
            ["", "hello", "10.0.0.9,x,5f1c,7,cache,10.0.0.1,6379,6", "a,1,b,2,c,d,3,4,5", "a,1,b,-2,c,d,3,4"]
        {
            assert_eq!(text.parse::<Hello>(), Err(()), "{text}");
        }
    }
}
