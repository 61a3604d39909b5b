# Length-delimited protobuf messages. The nested message has a new field 2 in release 2.0.
meta:
  id: protobuf
  endian: le
  encoding: UTF-8
  imports: [/common/vlq_base128_le]
params:
  - {id: release, type: u4}
seq:
  - {id: len, type: vlq_base128_le}
  - {id: report, type: report, size: len.value}
types:
  report:
    seq:
      - {id: fields, type: report_field, repeat: eos}
  report_field:
    seq:
      - {id: key, type: vlq_base128_le}
      - {id: number, type: vlq_base128_le, if: (key.value & 7) == 0}
      - {id: len, type: vlq_base128_le, if: (key.value & 7) == 2}
      - id: content
        size: len.value
        if: (key.value & 7) == 2
        type:
          switch-on: key.value >> 3
          cases: {2: block}
  block:
    seq:
      - {id: fields, type: block_field, repeat: eos}
  block_field:
    seq:
      - id: key
        type: vlq_base128_le
        -segue-values: [{min: 0x12, -segue-since: v2, -segue-omit: zone}]
      - {id: number, type: vlq_base128_le, if: (key.value & 7) == 0}
      - {id: len, type: vlq_base128_le, if: (key.value & 7) == 2}
      - {id: content, size: len.value, if: (key.value & 7) == 2}
enums:
  releases:
    1: {id: v1, -segue-name: protobuf-1.0}
    2: {id: v2, -segue-name: protobuf-2.0}
