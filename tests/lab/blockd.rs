//! `blockd`, a small block store with two mutually incompatible releases. `translators/described/blockd.ksy` describes its wire
//! protocol.
//!
//! A master sends every block to all of its replicas, and waits for their replies.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    time::timeout,
};

pub const HELLO: u16 = 1;
pub const WRITE: u16 = 2;
pub const READ: u16 = 3;
pub const ANSWER: u16 = 4;
const OK: u8 = 0;

/// Size of the message header: kind, tag and length.
const HEAD_BYTES: usize = 10;
const BODY_BYTES_MAX: usize = 1 << 20;
/// Timeout for a replica's reply, long enough for a busy machine.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);
/// The implicit priority of every block in release 1.0.
pub const USUAL_PRIORITY: u8 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    V1,
    V2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub priority: u8,
    pub data: Vec<u8>,
}

type Blocks = BTreeMap<u64, Block>;

/// A node that stores blocks. Dropping it closes its connections.
#[derive(Debug)]
pub struct Replica {
    release: Release,
    address: SocketAddr,
    blocks: Arc<Mutex<Blocks>>,
    _runtime: Runtime,
}

/// A node that sends blocks to its replicas.
#[derive(Debug)]
pub struct Master {
    release: Release,
    runtime: Runtime,
    replicas: Vec<TcpStream>,
    questions: u32,
}

impl Replica {
    /// Starts a replica on loopback.
    ///
    /// # Errors
    /// The async runtime can't be started, or no port is available.
    pub fn start(release: Release) -> Result<Self> {
        let runtime = Runtime::new()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let (address, blocks) = (listener.local_addr()?, Arc::<Mutex<Blocks>>::default());
        let stored = blocks.clone();
        runtime.spawn(async move {
            while let Ok((master, _)) = listener.accept().await {
                tokio::spawn(serve(release, master, stored.clone()));
            }
        });
        Ok(Self { release, address, blocks, _runtime: runtime })
    }

    #[must_use]
    pub const fn release(&self) -> Release {
        self.release
    }

    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns all stored blocks, keyed by offset.
    #[must_use]
    pub fn blocks(&self) -> BTreeMap<u64, Block> {
        self.blocks.lock().clone()
    }
}

impl Master {
    /// # Errors
    /// The async runtime can't be started.
    pub fn new(release: Release) -> Result<Self> {
        Ok(Self { release, runtime: Runtime::new()?, replicas: Vec::new(), questions: 0 })
    }

    /// Connects to a replica and performs the handshake.
    ///
    /// # Errors
    /// No replica of the same release responds at the address.
    pub fn add(&mut self, replica: SocketAddr) -> Result<()> {
        let linked = async {
            let mut link = TcpStream::connect(replica).await?;
            send(&mut link, HELLO, 0, &self.release.hello()).await?;
            self.release.check_hello(&receive(&mut link).await?)?;
            anyhow::Ok(link)
        };
        let link = self.runtime.block_on(in_time(linked))?;
        self.replicas.push(link);
        Ok(())
    }

    /// Writes consecutive blocks, starting at `offset`.
    ///
    /// # Errors
    /// A replica fails to store the blocks, or the offset is too large for release 1.0.
    pub fn write(&mut self, offset: u64, priority: u8, blocks: &[&[u8]]) -> Result<()> {
        let mut body = Vec::new();
        self.release.put_offset(offset, &mut body)?;
        if self.release == Release::V2 {
            body.put_u8(priority);
        }
        body.put_u16(blocks.len().try_into()?);
        blocks.iter().for_each(|data| self.release.put_block(data, &mut body));
        self.ask(WRITE, &body).map(drop)
    }

    /// Reads up to `count` blocks from each replica.
    ///
    /// # Errors
    /// A replica doesn't respond, or the offset is too large for release 1.0.
    pub fn read(&mut self, offset: u64, count: u16) -> Result<Vec<Vec<Vec<u8>>>> {
        let mut body = Vec::new();
        self.release.put_offset(offset, &mut body)?;
        body.put_u16(count);
        let (release, answers) = (self.release, self.ask(READ, &body)?);
        let blocks_of = |answer: Vec<u8>| {
            let (mut rest, mut blocks) = (&answer[..], Vec::new());
            while rest.has_remaining() {
                blocks.push(release.get_block(&mut rest)?);
            }
            anyhow::Ok(blocks)
        };
        answers.into_iter().map(blocks_of).collect()
    }

    /// Sends a flush request to every replica. The replicas acknowledge it, but only keep their blocks in memory.
    ///
    /// # Errors
    /// A replica doesn't respond.
    pub fn flush(&mut self) -> Result<()> {
        self.ask(self.release.flush(), &[]).map(drop)
    }

    /// Sends a request to each replica, and returns the payload that follows the status in each reply.
    ///
    /// # Errors
    /// A replica doesn't respond, or reports a failure.
    pub fn ask(&mut self, kind: u16, body: &[u8]) -> Result<Vec<Vec<u8>>> {
        let Self { runtime, replicas, questions, .. } = self;
        *questions += 1;
        let question = *questions;
        runtime.block_on(in_time(async {
            let mut answers = Vec::new();
            for replica in replicas {
                send(replica, kind, question, body).await?;
                let answer = receive(replica).await?;
                ensure!(
                    (answer.kind, answer.tag) == (ANSWER, question),
                    "no answer to {question}: {answer:?}"
                );
                let result = answer.body.strip_prefix(&[OK]).context("the replica has failed")?;
                answers.push(result.to_vec());
            }
            anyhow::Ok(answers)
        }))
    }
}

/// Serves a master's requests until it disconnects or sends a message that this release doesn't support.
async fn serve(release: Release, mut master: TcpStream, blocks: Arc<Mutex<Blocks>>) -> Result<()> {
    let hello = receive(&mut master).await?;
    send(&mut master, HELLO, 0, &release.hello()).await?;
    release.check_hello(&hello)?;
    loop {
        let question = receive(&mut master).await?;
        let answer = answer(release, &question, &mut blocks.lock())?;
        send(&mut master, ANSWER, question.tag, &answer).await?;
    }
}

fn answer(release: Release, question: &Message, blocks: &mut Blocks) -> Result<Vec<u8>> {
    let mut body = &question.body[..];
    let mut answer = vec![OK];
    match question.kind {
        WRITE => {
            let mut offset = release.get_offset(&mut body)?;
            let priority = if release == Release::V2 { body.try_get_u8()? } else { USUAL_PRIORITY };
            for _ in 0..body.try_get_u16()? {
                let data = release.get_block(&mut body)?;
                let bytes = data.len() as u64;
                blocks.insert(offset, Block { priority, data });
                offset += bytes;
            }
            if release == Release::V2 {
                answer.put_u64(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
            }
        }
        READ => {
            let (offset, count) = (release.get_offset(&mut body)?, body.try_get_u16()?);
            let found = blocks.range(offset..).take(count.into());
            found.for_each(|(_, block)| release.put_block(&block.data, &mut answer));
        }
        kind if kind == release.flush() => {}
        kind => bail!("the message {kind} is unknown"),
    }
    Ok(answer)
}

/// Wire format details that differ between the releases.
impl Release {
    /// Returns the release's name as written in a config file.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::V1 => "blockd-1.0",
            Self::V2 => "blockd-2.0",
        }
    }

    const fn flush(self) -> u16 {
        match self {
            Self::V1 => 5,
            Self::V2 => 6,
        }
    }

    fn hello(self) -> Vec<u8> {
        let version: u16 = match self {
            Self::V1 => 10,
            Self::V2 => 20,
        };
        [&version.to_be_bytes()[..], b"\x04node"].concat()
    }

    fn check_hello(self, message: &Message) -> Result<()> {
        let is_same = message.kind == HELLO && message.body.get(..2) == self.hello().get(..2);
        ensure!(is_same, "the other node is no {}: {message:?}", self.name());
        Ok(())
    }

    fn put_offset(self, offset: u64, to: &mut Vec<u8>) -> Result<()> {
        match self {
            Self::V1 => to.put_u32(offset.try_into()?),
            Self::V2 => to.put_u64(offset),
        }
        Ok(())
    }

    fn get_offset(self, from: &mut &[u8]) -> Result<u64> {
        Ok(match self {
            Self::V1 => from.try_get_u32()?.into(),
            Self::V2 => from.try_get_u64()?,
        })
    }

    fn put_block(self, data: &[u8], to: &mut Vec<u8>) {
        to.put_u32(data.len() as u32);
        to.extend_from_slice(data);
        if self == Self::V2 {
            // The node that wrote the block first.
            to.put_u32(1);
        }
    }

    fn get_block(self, from: &mut &[u8]) -> Result<Vec<u8>> {
        let bytes = from.try_get_u32()? as usize;
        let (data, rest) = from.split_at_checked(bytes).context("the message ends too early")?;
        *from = rest;
        if self == Self::V2 {
            from.try_get_u32()?;
        }
        Ok(data.to_vec())
    }
}

#[derive(Debug)]
struct Message {
    kind: u16,
    tag: u32,
    body: Vec<u8>,
}

/// Encodes a complete message whose body is the concatenation of the slices in `body`.
#[must_use]
pub fn frame(kind: u16, tag: u32, body: &[&[u8]]) -> Vec<u8> {
    let body = body.concat();
    let mut frame = Vec::new();
    frame.put_u16(kind);
    frame.put_u32(tag);
    frame.put_u32(body.len() as u32);
    frame.extend_from_slice(&body);
    let checksum = crc_fast::crc32_iscsi(&frame);
    frame.put_u32(checksum);
    frame
}

async fn send(to: &mut TcpStream, kind: u16, tag: u32, body: &[u8]) -> Result<()> {
    Ok(to.write_all(&frame(kind, tag, &[body])).await?)
}

async fn receive(from: &mut TcpStream) -> Result<Message> {
    let mut message = vec![0; HEAD_BYTES];
    from.read_exact(&mut message).await.context("the other node has closed the connection")?;
    let mut head = &message[..];
    let (kind, tag, len_body) = (head.get_u16(), head.get_u32(), head.get_u32() as usize);
    ensure!(len_body <= BODY_BYTES_MAX, "a message has {len_body} bytes, and {BODY_BYTES_MAX} are possible");
    message.resize(HEAD_BYTES + len_body, 0);
    from.read_exact(&mut message[HEAD_BYTES..]).await?;
    ensure!(from.read_u32().await? == crc_fast::crc32_iscsi(&message), "a message has a wrong checksum");
    Ok(Message { kind, tag, body: message.split_off(HEAD_BYTES) })
}

async fn in_time<T>(answer: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(ANSWER_TIME_MAX, answer).await.context("the other node does not answer")?
}
