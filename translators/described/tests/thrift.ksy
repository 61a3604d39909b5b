# A framed struct in Thrift's compact protocol, with a nested struct that has a new field in release 2.0.
meta:
  id: thrift
  endian: be
  encoding: UTF-8
  imports: [/common/vlq_base128_le]
params:
  - {id: release, type: u4}
seq:
  - {id: len, type: u4}
  - {id: struct, type: struct, size: len}
types:
  struct:
    seq:
      - {id: fields, type: field, repeat: until, repeat-until: _.type == types::stop}
  field:
    seq:
      - {id: id_delta, type: b4}
      - {id: type, type: b4, enum: types}
      - id: value
        type:
          switch-on: type
          cases:
            types::i32: vlq_base128_le
            types::binary: binary
            types::struct: replica
  replica:
    seq:
      - {id: fields, type: replica_field, repeat: until, repeat-until: _.type == replica_types::stop}
  replica_field:
    seq:
      - {id: id_delta, type: b4}
      - {id: type, type: b4, enum: replica_types}
      - id: value
        type:
          switch-on: type
          cases:
            replica_types::i64: vlq_base128_le
            replica_types::binary: binary
  binary:
    seq:
      - {id: len, type: vlq_base128_le}
      - {id: data, size: len.value}
enums:
  types: {0: stop, 5: i32, 8: binary, 12: struct}
  # The only i64 is the last field, so dropping it changes no other field's delta.
  replica_types:
    0: stop
    6: {id: i64, -segue-since: v2, -segue-omit: lag}
    8: binary
  releases:
    1: {id: v1, -segue-name: thrift-1.0}
    2: {id: v2, -segue-name: thrift-2.0}
