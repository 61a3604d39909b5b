//! The message by which Sentinels tell each other who they are, and which server they take for the master.

use std::str::FromStr;

use segue_config::StoreAddress;

/// Channel on which every Sentinel publishes a hello every 2 s, on each server that it watches.
pub const CHANNEL: &str = "__sentinel__:hello";

/// `ip,port,run ID,current epoch,name,master's host,master's port,configuration epoch`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Address at which the Sentinel answers.
    pub sentinel: StoreAddress,
    pub run_id: String,
    pub current_epoch: u64,
    /// Name by which the Sentinels know the master and its replicas.
    pub group: String,
    pub master: StoreAddress,
    /// Number of the failover that made this server master. A hello with a higher one replaces the master that its
    /// readers know.
    pub config_epoch: u64,
    /// True if a sidecar has published it in the Sentinel's name, by [`Hello::with_master`].
    pub is_told: bool,
}

/// Marks a hello of a sidecar: it stands before the current epoch, which Sentinels read as the same number.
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
    /// Returns this Sentinel's hello with another master, as of a failover with the number `epoch`.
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

    /// Returns a hello that removes this Sentinel from the reader's peers and raises the reader's current epoch to `epoch`,
    /// without changing the master. A Sentinel drops a peer whose address has changed, and can't add it again with an invalid
    /// port.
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
