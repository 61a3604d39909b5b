//! Lua scripts that emulate command forms with no plain equivalent in older releases.
//!
//! Each script is atomic, declares its keys, creates no temporary keys, and produces the same data no matter when it runs between
//! the same two commands. Unless noted otherwise, the scripts run on every release since 5.0.
//!
//! In a cluster, a script uses the same keys as the command that it replaces. They are all in one slot, since the master would
//! otherwise have rejected the command.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::families::hashes::FIELD_TTLS;
use crate::{
    releases::StoreVersion,
    resp::{Command, integer},
};

/// Read-only commands that the scripts call but that a master never replicates. All releases have them.
const READS: &[&str] = &[
    "DUMP",
    "EXISTS",
    "GET",
    "LINDEX",
    "LRANGE",
    "PTTL",
    "SMEMBERS",
    "TIME",
    "TYPE",
    "XINFO",
    "XLEN",
    "XPENDING",
    "XRANGE",
    "ZRANGE",
    "ZRANGEBYLEX",
    "ZRANGEBYSCORE",
    "ZREVRANGE",
    "ZREVRANGEBYLEX",
    "ZREVRANGEBYSCORE",
    "ZSCORE",
];

/// Returns the read-only commands that the scripts may call on release `to`, none of which a master replicates.
pub fn reads(to: StoreVersion) -> impl Iterator<Item = &'static str> {
    READS.iter().copied().chain(FIELD_TTLS.has(to).then_some("HPEXPIRETIME"))
}

/// Returns the uppercased names of the commands called by the script in an `EVAL`.
pub fn calls(eval: &Command) -> BTreeSet<Vec<u8>> {
    const KEYS_AT: usize = 3;
    let script = eval.get(1).map(|script| String::from_utf8_lossy(script)).unwrap_or_default();
    let keys = eval.get(2).and_then(|keys| usize::try_from(integer(keys)?).ok()).unwrap_or(0);
    let name = |call: &str| match call.strip_prefix("ARGV[") {
        Some(number) => {
            let number: usize = number.split(']').next()?.parse().ok()?;
            Some(eval.get((KEYS_AT + keys + number).checked_sub(1)?)?.to_ascii_uppercase())
        }
        None => Some(call.strip_prefix('\'')?.split('\'').next()?.as_bytes().to_vec()),
    };
    script.split("redis.call(").skip(1).filter_map(name).collect()
}

/// Start of the Lua prelude that maps a script's command names to renamed ones. The name table goes between this and
/// `BEHIND_NAMES`.
const BEFORE_NAMES: &str = "local call,names=redis.call,{";
const BEHIND_NAMES: &str = "} local redis={replicate_commands=redis.replicate_commands,\
     call=function(name,...) return call(names[name:upper()] or name,...) end} ";

/// Prepends a prelude to the script in an `EVAL` so that it calls renamed commands. `names` holds `(original, new)` pairs.
pub fn rename_calls(eval: &mut Command, names: &[(Vec<u8>, Bytes)]) {
    let Some(script) = eval.get_mut(1).filter(|_| !names.is_empty()) else { return };
    let quoted = |name: &[u8]| name.iter().map(|byte| format!("\\{byte:03}")).collect::<String>();
    let names =
        names.iter().map(|(original, name)| format!("['{}']='{}',", original.escape_ascii(), quoted(name)));
    let names = names.collect::<String>();
    *script = [BEFORE_NAMES.as_bytes(), names.as_bytes(), BEHIND_NAMES.as_bytes(), script].concat().into();
}

/// Whether [`restore`] had to change a script written by another sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restored {
    Same,
    /// The script called renamed commands, and now uses their original names.
    Changed,
}

/// Strips the renaming prelude from a script written by another sidecar, so that it calls commands by their original names.
/// Returns `None` if the script isn't one of Segue's.
pub fn restore(eval: &mut Command) -> Option<Restored> {
    let text = eval.get_mut(1)?;
    let script = written_by_segue(text)?;
    if script.len() == text.len() {
        return Some(Restored::Same);
    }
    *text = Bytes::copy_from_slice(script);
    Some(Restored::Changed)
}

/// If `text` is one of Segue's scripts, returns it without any renaming prelude.
pub fn written_by_segue(text: &[u8]) -> Option<&[u8]> {
    let script = match text.strip_prefix(BEFORE_NAMES.as_bytes()) {
        Some(rest) => {
            let names = rest.iter().position(|byte| *byte == b'}')?;
            // Without a parenthesis or a blank, nothing there can run.
            let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"[]'=\\,-".contains(byte);
            rest.get(..names)?.iter().all(is_name).then_some(())?;
            rest.get(names..)?.strip_prefix(BEHIND_NAMES.as_bytes())?
        }
        None => text,
    };
    let known = ALL.iter().map(|(script, _)| script).chain(EARLIER);
    known.into_iter().any(|known| known.as_bytes() == script).then_some(script)
}

/// Lua snippet that sets `e` to the absolute expiry time of `KEYS[1]` in ms, or -1. Releases 5.0 to 6.2 only report the remaining
/// TTL, so it reads the clock before and after `PTTL` and retries until both readings fall in the same millisecond.
macro_rules! expiry {
    () => {
        "redis.replicate_commands() \
         local function now() local t=redis.call('TIME') return t[1]*1000+math.floor(t[2]/1000) end \
         local a,e repeat a=now() e=redis.call('PTTL',KEYS[1]) until now()==a \
         if e>=0 then e=string.format('%.0f',a+e) else e=-1 end "
    };
}

/// Emulates `SET … KEEPTTL`. KEYS: the key. ARGV: the value.
pub const SET_KEEPTTL: &str = concat!(
    expiry!(),
    "redis.call('SET',KEYS[1],ARGV[1]) if e~=-1 then redis.call('PEXPIREAT',KEYS[1],e) end"
);

/// Emulates `COPY`. KEYS: source, destination. ARGV: the destination database, or an empty string. If the source is missing
/// because it was dropped earlier, the destination is deleted.
pub const COPY: &str = concat!(
    expiry!(),
    "local v=redis.call('DUMP',KEYS[1]) \
     if ARGV[1]~='' then redis.call('SELECT',ARGV[1]) end if e==-1 then e=0 end \
     if v then redis.call('RESTORE',KEYS[2],e,v,'REPLACE','ABSTTL') else redis.call('DEL',KEYS[2]) end"
);

/// Runs `COPY … REPLACE`, or deletes the destination if the source was dropped earlier. Requires a release with `COPY`. KEYS:
/// source, destination. ARGV: the destination database, if different.
pub const COPY_LOST: &str = "local s,d,n=KEYS[1],KEYS[2],ARGV[1] if redis.call('EXISTS',s)==1 then \
     if n then redis.call('COPY',s,d,'DB',n,'REPLACE') else redis.call('COPY',s,d,'REPLACE') end \
     else if n then redis.call('SELECT',n) end redis.call('DEL',d) end";

/// Flushes a database other than the selected one. ARGV: the database number.
pub const FLUSH_DATABASE: &str = "redis.call('SELECT',ARGV[1]) redis.call('FLUSHDB')";

/// Deletes a key in a database other than the selected one. KEYS: the key. ARGV: its database number.
pub const DELETE_IN_DATABASE: &str = "redis.call('SELECT',ARGV[1]) redis.call('DEL',KEYS[1])";

/// Renames a key that may have been dropped earlier. KEYS: key, new key. ARGV: `RENAME` or `RENAMENX`. If the source is missing,
/// `RENAME` deletes the new key, whose value the master has overwritten.
pub const RENAME: &str = "if redis.call('EXISTS',KEYS[1])==1 then redis.call(ARGV[1],KEYS[1],KEYS[2]) \
     elseif ARGV[1]:upper()=='RENAME' then redis.call('DEL',KEYS[2]) end";

/// Emulates `LMOVE`. KEYS: source, destination (possibly the same). ARGV: the element's index, the push command, the pop command.
/// It pushes before popping, because a list that becomes empty loses its expiry.
pub const LMOVE: &str = "local v=redis.call('LINDEX',KEYS[1],ARGV[1]) \
     if v then redis.call(ARGV[2],KEYS[2],v) redis.call(ARGV[3],KEYS[1]) end";

/// Emulates `LMOVEM`. KEYS: source, destination (possibly the same). ARGV: the source end and the destination end (`LEFT` or
/// `RIGHT`), the count, and `REVERSED` or `KEPT` for the order of the elements.
///
/// The script pushes before trimming, because a list that becomes empty loses its expiry. If it moves elements from one end of a
/// list to the same end of that list, they are reordered in place.
pub const LMOVEM: &str = "local s,d,n,left=KEYS[1],KEYS[2],tonumber(ARGV[3]),ARGV[1]=='LEFT' \
     local v=left and redis.call('LRANGE',s,0,n-1) or redis.call('LRANGE',s,-n,-1) n=#v \
     if ARGV[4]=='REVERSED' then for i=1,math.floor(n/2) do v[i],v[n+1-i]=v[n+1-i],v[i] end end \
     if s==d and ARGV[1]==ARGV[2] then local f=left and 0 or -n \
     for i=1,n do redis.call('LSET',s,f+i-1,v[i]) end return end \
     if ARGV[2]=='LEFT' then for i=n,1,-1 do redis.call('LPUSH',d,v[i]) end \
     else for i=1,n do redis.call('RPUSH',d,v[i]) end end \
     if left then redis.call('LTRIM',s,n,-1) else redis.call('LTRIM',s,0,-n-1) end";

/// Emulates `BITOP DIFF`, `DIFF1`, `ANDOR` and `ONE`. KEYS: destination, sources. ARGV: the operation.
pub const BITOP: &str = "local s,n={},0 \
     for i=2,#KEYS do local v=redis.call('GET',KEYS[i]) or '' s[#s+1]=v n=math.max(n,#v) end \
     local o,out=ARGV[1],{} for p=1,n,4096 do local part={} \
     for c=p,math.min(p+4095,n) do local x=s[1]:byte(c) or 0 local y,r=0 \
     if o=='ONE' then local more=0 y=x \
     for i=2,#s do local z=s[i]:byte(c) or 0 more=bit.bor(more,bit.band(y,z)) y=bit.bor(y,z) end \
     r=bit.band(y,bit.bnot(more)) \
     else for i=2,#s do y=bit.bor(y,s[i]:byte(c) or 0) end \
     if o=='DIFF' then r=bit.band(x,bit.bnot(y)) elseif o=='DIFF1' then r=bit.band(y,bit.bnot(x)) \
     else r=bit.band(x,y) end end \
     part[#part+1]=string.char(r) end out[#out+1]=table.concat(part) end \
     if n==0 then redis.call('DEL',KEYS[1]) else redis.call('SET',KEYS[1],table.concat(out)) end";

/// Emulates `ZADD` with `GT` or `LT`. KEYS: the key. ARGV: `GT` or `LT`, `1` for `INCR`, `1` for `XX`, then score-member pairs.
pub const ZADD_GT_LT: &str = "for i=4,#ARGV,2 do local n,m=ARGV[i],ARGV[i+1] \
     local s=redis.call('ZSCORE',KEYS[1],m) \
     if s and ARGV[2]=='1' then n=string.format('%.17g',tonumber(s)+tonumber(n)) end \
     local a,b=tonumber(n),s and tonumber(s) \
     if (not s and ARGV[3]~='1') or (s and ((ARGV[1]=='GT' and a>b) or (ARGV[1]=='LT' and a<b))) \
     then redis.call('ZADD',KEYS[1],n,m) end end";

/// Emulates `ZDIFFSTORE`. KEYS: destination, first source, other sources. A source can be a plain set or the destination itself,
/// so the other sources are read before anything is written.
pub const ZDIFFSTORE: &str = "local gone={} for i=3,#KEYS do \
     local t=redis.call('TYPE',KEYS[i]).ok \
     local m=t=='set' and redis.call('SMEMBERS',KEYS[i]) or redis.call('ZRANGE',KEYS[i],0,-1) \
     for _,x in ipairs(m) do gone[#gone+1]=x end end \
     redis.call('ZUNIONSTORE',KEYS[1],1,KEYS[2]) \
     for _,x in ipairs(gone) do redis.call('ZREM',KEYS[1],x) end";

/// Emulates `ZRANGESTORE`. KEYS: destination, source. ARGV: the range command, its two bounds, and its options.
pub const ZRANGESTORE: &str = "local r=redis.call(ARGV[1],KEYS[2],ARGV[2],ARGV[3],unpack(ARGV,4)) \
     local s={} for i,m in ipairs(r) do s[i]=redis.call('ZSCORE',KEYS[2],m) end \
     redis.call('DEL',KEYS[1]) for i,m in ipairs(r) do redis.call('ZADD',KEYS[1],s[i],m) end";

/// Emulates `ZUNIONSTORE` or `ZINTERSTORE` with `AGGREGATE COUNT`. KEYS: destination, sources (possibly plain sets). ARGV: the
/// command name, then a weight for each source.
pub const AGGREGATE_COUNT: &str = "local sum,times,order={},{},{} for i=2,#KEYS do \
     local m=redis.call('TYPE',KEYS[i]).ok=='set' and redis.call('SMEMBERS',KEYS[i]) \
     or redis.call('ZRANGE',KEYS[i],0,-1) \
     for _,x in ipairs(m) do if not sum[x] then sum[x]=0 times[x]=0 order[#order+1]=x end \
     sum[x]=sum[x]+tonumber(ARGV[i]) times[x]=times[x]+1 end end \
     redis.call('DEL',KEYS[1]) for _,x in ipairs(order) do \
     if ARGV[1]=='ZUNIONSTORE' or times[x]==#KEYS-1 \
     then redis.call('ZADD',KEYS[1],string.format('%.17g',sum[x]),x) end end";

/// Lua helpers for consumer group references to stream entries: `earlier` compares IDs, `forget` removes an ID from every group's
/// pending list, and `held` returns whether any group has yet to read or acknowledge an ID.
macro_rules! references {
    () => {
        "local k=KEYS[1] local groups=redis.call('XINFO','GROUPS',k) \
         local function less(a,b) return #a<#b or (#a==#b and a<b) end \
         local function earlier(a,b) local am,as=a:match('^(%d+)-?(%d*)') local bm,bs=b:match('^(%d+)-?(%d*)') \
         if am==bm then return less(as,bs) end return less(am,bm) end \
         local function forget(id) for _,g in ipairs(groups) do redis.call('XACK',k,g[2],id) end end \
         local function held(id) for _,g in ipairs(groups) do \
         if earlier(g[8],id) or #redis.call('XPENDING',k,g[2],id,id,1)>0 then return true end end end "
    };
}

macro_rules! xdelex {
    () => {
        concat!(
            references!(),
            "for i=2,#ARGV do local id=ARGV[i] if ARGV[1]=='DELREF' then forget(id) end \
             if ARGV[1]=='DELREF' or not held(id) then redis.call('XDEL',k,id) end end"
        )
    };
}

macro_rules! xackdel {
    () => {
        concat!(
            references!(),
            "for i=3,#ARGV do local id=ARGV[i] if redis.call('XACK',k,ARGV[2],id)==1 then \
             if ARGV[1]=='DELREF' then forget(id) end \
             if ARGV[1]~='ACKED' or not held(id) then redis.call('XDEL',k,id) end end end"
        )
    };
}

macro_rules! trim_references {
    () => {
        concat!(
            references!(),
            "local n=ARGV[1]=='MAXLEN' and redis.call('XLEN',k)-tonumber(ARGV[2]) local from='-' \
             while true do local page,last=redis.call('XRANGE',k,from,'+','COUNT',100),nil \
             for _,e in ipairs(page) do local id=e[1] \
             if (n and n<=0) or (not n and not earlier(id,ARGV[2])) then return end \
             if id~=from then last=id if ARGV[3]=='DELREF' then forget(id) end \
             if ARGV[3]=='DELREF' or not held(id) then redis.call('XDEL',k,id) n=n and n-1 end end end \
             if not last then return end from=last end"
        )
    };
}

// 5.0 to 6.2 consider the answers of XINFO and XPENDING random. With `lua-replicate-commands no`, they refuse every
// write behind them, unless the script asks for the replication of its effects.

/// Emulates `XDELEX`. KEYS: the stream. ARGV: `DELREF` or `ACKED`, then the IDs.
pub const XDELEX: &str = concat!("redis.replicate_commands() ", xdelex!());

/// Emulates `XACKDEL`, deleting only entries that are pending in the group. KEYS: the stream. ARGV: `KEEPREF`, `DELREF` or
/// `ACKED`, the group, then the IDs.
pub const XACKDEL: &str = concat!("redis.replicate_commands() ", xackdel!());

/// Emulates stream trimming with `DELREF` or `ACKED`. KEYS: the stream. ARGV: `MAXLEN` or `MINID`, the threshold, and `DELREF` or
/// `ACKED`.
///
/// With `ACKED`, entries that a group still needs are skipped. `XDEL` is used only after a skipped entry, because unlike trimming
/// it changes `max-deleted-entry-id`.
pub const TRIM_REFERENCES: &str = concat!(
    "redis.replicate_commands() ",
    references!(),
    "local n=ARGV[1]=='MAXLEN' and redis.call('XLEN',k)-tonumber(ARGV[2]) local from,first,hole='-',0 \
     repeat local page,last=redis.call('XRANGE',k,from,'+','COUNT',100),nil \
     for _,e in ipairs(page) do local id=e[1] \
     if (n and n<=0) or (not n and not earlier(id,ARGV[2])) then last=nil break end \
     if id~=from then last=id if ARGV[3]=='DELREF' then forget(id) end \
     if ARGV[3]=='ACKED' and held(id) then hole=true else n=n and n-1 \
     if hole then redis.call('XDEL',k,id) else first=first+1 end end end end \
     from=last until not last \
     if first>0 then redis.call('XTRIM',k,'MAXLEN',redis.call('XLEN',k)-first) end"
);

/// Trims a stream up to and including an ID. KEYS: the stream. ARGV: the last ID to remove.
pub const XTRIM_UP_TO: &str = "local n=#redis.call('XRANGE',KEYS[1],'-',ARGV[1]) \
     if n>0 then redis.call('XTRIM',KEYS[1],'MAXLEN',redis.call('XLEN',KEYS[1])-n) end";

/// Emulates `HSETEX … KEEPTTL` on Redis 7.4 by restoring the field expiries that `HSET` clears. KEYS: the hash. ARGV: field-value
/// pairs.
pub const HSET_KEEPTTL: &str = "for i=1,#ARGV,2 do \
     local t=redis.call('HPEXPIRETIME',KEYS[1],'FIELDS',1,ARGV[i]) \
     redis.call('HSET',KEYS[1],ARGV[i],ARGV[i+1]) \
     if type(t)=='table' and t[1] and t[1]>0 \
     then redis.call('HPEXPIREAT',KEYS[1],string.format('%.0f',t[1]),'FIELDS',1,ARGV[i]) end end";

/// Emulates `ZMOVE`. KEYS: source, destination. ARGV: the range command, its two bounds, and its `LIMIT` clause if any.
pub const ZMOVE: &str = "local l=redis.call(ARGV[1],KEYS[1],ARGV[2],ARGV[3],'WITHSCORES',unpack(ARGV,4)) \
     for i=1,#l,2 do redis.call('ZADD',KEYS[2],l[i+1],l[i]) redis.call('ZREM',KEYS[1],l[i]) end";

/// Emulates `ZMOVEMEMBER`. KEYS: source, destination. ARGV: the condition (`NX`, `XX` or empty), then the members.
pub const ZMOVEMEMBER: &str = "for i=2,#ARGV do \
     local s=redis.call('ZSCORE',KEYS[1],ARGV[i]) \
     local is=redis.call('ZSCORE',KEYS[2],ARGV[i]) and 'XX' or 'NX' \
     if s and (ARGV[1]=='' or ARGV[1]==is) \
     then redis.call('ZADD',KEYS[2],s,ARGV[i]) redis.call('ZREM',KEYS[1],ARGV[i]) end end";

/// Scripts emitted by earlier versions of Segue, which must still be recognized when another sidecar sends them.
pub const EARLIER: &[&str] = &[
    concat!(
        expiry!(),
        "local v=redis.call('DUMP',KEYS[1]) if v then \
         if ARGV[1]~='' then redis.call('SELECT',ARGV[1]) end \
         if e==-1 then e=0 end redis.call('RESTORE',KEYS[2],e,v,'REPLACE','ABSTTL') end"
    ),
    "if #redis.call('XRANGE',KEYS[1],ARGV[4],ARGV[4])==0 \
     then redis.call('XACK',KEYS[1],ARGV[1],ARGV[4]) \
     else redis.call('XCLAIM',KEYS[1],unpack(ARGV)) end",
    xdelex!(),
    xackdel!(),
    trim_references!(),
    concat!("redis.replicate_commands() ", trim_references!()),
];

/// All current scripts, each with the placeholder that represents it in tests.
pub const ALL: &[(&str, &str)] = &[
    (SET_KEEPTTL, "{SET_KEEPTTL}"),
    (COPY, "{COPY}"),
    (COPY_LOST, "{COPY_LOST}"),
    (FLUSH_DATABASE, "{FLUSH_DATABASE}"),
    (DELETE_IN_DATABASE, "{DELETE_IN_DATABASE}"),
    (LMOVE, "{LMOVE}"),
    (ZADD_GT_LT, "{ZADD_GT_LT}"),
    (ZDIFFSTORE, "{ZDIFFSTORE}"),
    (ZRANGESTORE, "{ZRANGESTORE}"),
    (ZMOVE, "{ZMOVE}"),
    (ZMOVEMEMBER, "{ZMOVEMEMBER}"),
    (XTRIM_UP_TO, "{XTRIM_UP_TO}"),
    (HSET_KEEPTTL, "{HSET_KEEPTTL}"),
    (RENAME, "{RENAME}"),
    (LMOVEM, "{LMOVEM}"),
    (BITOP, "{BITOP}"),
    (AGGREGATE_COUNT, "{AGGREGATE_COUNT}"),
    (XDELEX, "{XDELEX}"),
    (XACKDEL, "{XACKDEL}"),
    (TRIM_REFERENCES, "{TRIM_REFERENCES}"),
];
