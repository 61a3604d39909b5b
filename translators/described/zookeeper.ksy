# The link between a ZooKeeper follower or observer, which dials, and its leader: port 2888 of `server.1=HOST:2888:3888`.
# docs/described.md explains the keys that begin with -segue.
#
# In the config of a sidecar, `store` is this address. Only the leader listens there. Without interception, `zoo.cfg` names
# the sidecar's links in place of the others' port 2888. The port for elections (3888) needs no sidecar.
#
# A server does not tell its release. So every node needs a `release` in the config, or the command `see` of `driver = "exec"`
# has to tell it. 3.5 stands for 3.5 to 3.9, which understand each other. Links with TLS or SASL (`sslQuorum`,
# `quorum.auth.enableSasl`) are not described.
#
# What a 3.4 can't hold is omitted and counted. A refusal would stop the server, and with it perhaps the ensemble.
# - `container`: it becomes a plain node. A newer leader still deletes it when it is empty, an old one does not.
# - `time_to_live`: the node becomes a plain one. A newer leader still deletes it in time, an old one does not.
# - `members`: a change of the ensemble's members. A 3.4 goes on with those in its `zoo.cfg`.
meta:
  id: zookeeper
  title: ZooKeeper between the servers of an ensemble
  endian: be
params:
  - id: release
    type: u4
  - id: from_dialer
    type: bool
seq:
  - id: type
    type: s4
    enum: packets
  - id: zxid
    type: s8
  - id: len_data
    type: s4
    doc: -1 for packets without data
  - id: data
    size: len_data
    if: len_data > 0
    type:
      switch-on: type
      cases:
        packets::request: request
        packets::proposal: agreed
        packets::inform: agreed
        packets::inform_and_activate: agreed_members
        packets::follower_info: learner_info
        packets::observer_info: learner_info
  - id: num_authinfo
    type: s4
  - id: authinfo
    type: identity
    repeat: expr
    repeat-expr: num_authinfo
    if: num_authinfo > 0

# A snapshot follows its packet without a length. Containers and nodes with a time to live have owners that a 3.4 takes for
# dead sessions. It would delete them with all that is below them as soon as it becomes leader.
-segue-unframed:
  after: type == packets::snapshot
  first: snapshot_head
  each: snapshot_node
  until: [0, 0, 0, 1, "/", 0, 0, 0, 10, "BenWasHere"]

types:
  text:
    seq:
      - id: len
        type: s4
      - id: value
        type: str
        encoding: UTF-8
        size: len
        if: len > 0
  buffer:
    seq:
      - id: len
        type: s4
        doc: -1 for a node without data
      - id: value
        size: len
        if: len > 0
  identity:
    seq:
      - id: scheme
        type: text
      - id: name
        type: text
  access:
    seq:
      - id: permissions
        type: s4
      - id: who
        type: identity
  access_list:
    seq:
      - id: num_entries
        type: s4
      - id: entries
        type: access
        repeat: expr
        repeat-expr: num_entries
        if: num_entries > 0

  learner_info:
    seq:
      - id: server_id
        type: s8
      - id: protocol_version
        type: s4
      - id: config_version
        type: s8
        if: not _io.eof
        doc: Sent from 3.5 on

  # What a client of a follower wants to change.
  request:
    seq:
      - id: session
        type: s8
      - id: number
        type: s4
      - id: type
        type: s4
        enum: operations
      - id: body
        type:
          switch-on: type
          cases:
            operations::create: create_request
            operations::create2: create_request
            operations::create_container: create_request
            operations::create_ttl: create_ttl_request
            operations::transaction: transaction_request
  create_request:
    seq:
      - id: path
        type: text
      - id: content
        type: buffer
      - id: access
        type: access_list
      - id: mode
        type: s4
        enum: create_modes
  create_ttl_request:
    seq:
      - id: path
        type: text
      - id: content
        type: buffer
      - id: access
        type: access_list
      - id: mode
        type: s4
        enum: create_modes
      - id: time_to_live
        type: s8
        -segue-omit: true
  transaction_request:
    seq:
      - id: operations
        type: requested_operation
        repeat: eos
  requested_operation:
    seq:
      - id: type
        type: s4
        enum: operations
      - id: is_end
        type: u1
      - id: error
        type: s4
      - id: body
        type:
          switch-on: type
          cases:
            operations::create: create_request
            operations::create2: create_request
            operations::create_container: create_request
            operations::create_ttl: create_ttl_request
            operations::delete: versioned_path
            operations::delete_container: versioned_path
            operations::check: versioned_path
            operations::set_data: versioned_data
  versioned_path:
    seq:
      - id: path
        type: text
      - id: version
        type: s4
  versioned_data:
    seq:
      - id: path
        type: text
      - id: content
        type: buffer
      - id: version
        type: s4

  # What the leader proposes, or tells an observer.
  agreed:
    seq:
      - id: change
        type: change
  agreed_members:
    seq:
      - id: next_leader
        type: s8
        -segue-omit: true
      - id: change
        type: change
  change:
    seq:
      - id: session
        type: s8
      - id: number
        type: s4
      - id: zxid
        type: s8
      - id: time
        type: s8
      - id: type
        type: s4
        enum: changes
      - id: body
        type:
          switch-on: type
          cases:
            changes::error: number
            changes::open_session: number
            changes::close_session: closed_session
            changes::create: created
            changes::create2: created
            changes::create_container: created_container
            changes::create_ttl: created_ttl
            changes::delete: deleted
            changes::delete_container: deleted
            changes::set_data: versioned_data
            changes::set_members: versioned_data
            changes::set_access: changed_access
            changes::transaction: transaction
      - id: digest
        type: digest
        if: not _io.eof
        doc: Sent from 3.6 on. Older servers read no further than they know.
  digest:
    doc: Of the whole tree, to be compared with the receiver's own.
    seq:
      - id: version
        type: s4
      - id: value
        type: s8
  number:
    seq:
      - id: value
        type: s4
  closed_session:
    seq:
      - id: ended
        type: ended
        if: not _io.eof
  ended:
    doc: The nodes that end with the session. Sent from 3.6 on; older servers find them by themselves.
    seq:
      - id: num_paths
        type: s4
      - id: paths
        type: text
        repeat: expr
        repeat-expr: num_paths
  created:
    seq:
      - id: path
        type: text
      - id: content
        type: buffer
      - id: access
        type: access_list
      - id: ends_with_session
        type: u1
        -segue-default: 0
      - id: version_of_parent
        type: s4
  created_container:
    seq:
      - id: path
        type: text
      - id: content
        type: buffer
      - id: access
        type: access_list
      - id: version_of_parent
        type: s4
  created_ttl:
    seq:
      - id: path
        type: text
      - id: content
        type: buffer
      - id: access
        type: access_list
      - id: version_of_parent
        type: s4
      - id: time_to_live
        type: s8
        -segue-omit: true
  deleted:
    seq:
      - id: path
        type: text
  changed_access:
    seq:
      - id: path
        type: text
      - id: access
        type: access_list
      - id: version
        type: s4
  transaction:
    seq:
      - id: num_changes
        type: s4
      - id: changes
        type: change_in_transaction
        repeat: expr
        repeat-expr: num_changes
  change_in_transaction:
    seq:
      - id: type
        type: s4
        enum: operations
      - id: len_body
        type: s4
      - id: body
        size: len_body
        type:
          switch-on: type
          cases:
            operations::create: created
            operations::create2: created
            operations::create_container: created_container
            operations::create_ttl: created_ttl

  snapshot_head:
    seq:
      - id: num_sessions
        type: s4
      - id: sessions
        type: session
        repeat: expr
        repeat-expr: num_sessions
      - id: num_access_lists
        type: s4
      - id: access_lists
        type: numbered_access_list
        repeat: expr
        repeat-expr: num_access_lists
  session:
    seq:
      - id: session
        type: s8
      - id: timeout
        type: s4
  numbered_access_list:
    seq:
      - id: number
        type: s8
      - id: access
        type: access_list
  snapshot_node:
    seq:
      - id: path
        type: text
      - id: content
        type: buffer
      - id: access_list
        type: s8
      - id: created_by
        type: s8
      - id: changed_by
        type: s8
      - id: created_at
        type: s8
      - id: changed_at
        type: s8
      - id: version
        type: s4
      - id: version_of_children
        type: s4
      - id: version_of_access
        type: s4
      - id: owner
        type: u8
        doc: The session with which the node ends. Containers and nodes with a time to live have numbers that no session gets.
        -segue-values:
          - {min: 0x8000000000000000, -segue-since: v3_5, write: 0, -segue-omit: container}
          - {min: 0xff00000000000000, max: 0xff0000ffffffffff, -segue-since: v3_5, write: 0, -segue-omit: time_to_live}
      - id: children_changed_by
        type: s8

enums:
  releases:
    1: {id: v3_4, -segue-name: zookeeper-3.4}
    2: {id: v3_5, -segue-name: zookeeper-3.5}
  packets:
    1: {id: request, -segue-from: dialer}
    2: {id: proposal, -segue-from: listener}
    3: {id: ack, -segue-from: dialer}
    4: {id: commit, -segue-from: listener}
    5: ping
    6: revalidate
    7: {id: sync, -segue-from: listener}
    8: {id: inform, -segue-from: listener}
    9: {id: commit_and_activate, -segue-from: listener, -segue-since: v3_5, -segue-as: commit}
    10: {id: new_leader, -segue-from: listener}
    11: {id: follower_info, -segue-from: dialer}
    12: {id: up_to_date, -segue-from: listener}
    13: {id: diff, -segue-from: listener}
    14: {id: truncate, -segue-from: listener}
    15: {id: snapshot, -segue-from: listener}
    16: {id: observer_info, -segue-from: dialer}
    17: {id: leader_info, -segue-from: listener}
    18: {id: ack_epoch, -segue-from: dialer}
    19: {id: inform_and_activate, -segue-from: listener, -segue-since: v3_5, -segue-as: inform}
  # Requests, and the parts of transactions.
  operations:
    -11: close_session
    -10: open_session
    -1: none
    1: create
    2: delete
    5: set_data
    7: set_access
    9: sync
    13: check
    14: transaction
    15: {id: create2, -segue-since: v3_5, -segue-as: create}
    16: {id: set_members, -segue-since: v3_5}
    19: {id: create_container, -segue-since: v3_5, -segue-as: create, -segue-omit: container}
    20: {id: delete_container, -segue-since: v3_5, -segue-as: delete}
    21: {id: create_ttl, -segue-since: v3_5, -segue-as: create, -segue-omit: time_to_live}
  changes:
    -11: close_session
    -10: open_session
    -1: error
    # A 3.5 has asked a 3.4 for `create` in place of `create2`. Its client waits for the answer to `create2`, which has more in
    # it, and both do the same to the tree.
    1: {id: create, -segue-before: v3_5, -segue-as: create2}
    2: delete
    5: set_data
    7: set_access
    14: transaction
    15: {id: create2, -segue-since: v3_5, -segue-as: create}
    16: {id: set_members, -segue-since: v3_5, -segue-as: set_data, -segue-omit: members}
    19: {id: create_container, -segue-since: v3_5, -segue-as: create, -segue-omit: container}
    20: {id: delete_container, -segue-since: v3_5, -segue-as: delete}
    21: {id: create_ttl, -segue-since: v3_5, -segue-as: create, -segue-omit: time_to_live}
  create_modes:
    0: plain
    1: ends_with_session
    2: numbered
    3: numbered_ends_with_session
    4: {id: container, -segue-since: v3_5, -segue-as: plain, -segue-omit: true}
    5: {id: time_to_live, -segue-since: v3_5, -segue-as: plain, -segue-omit: true}
    6: {id: numbered_time_to_live, -segue-since: v3_5, -segue-as: numbered, -segue-omit: true}
