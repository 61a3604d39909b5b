# Kafka's Fetch request in versions 11 and 12. Version 12 has varint lengths and tagged fields.
meta:
  id: kafka
  endian: be
  encoding: UTF-8
  imports: [/common/vlq_base128_le]
params:
  - {id: release, type: u4}
seq:
  - {id: len, type: s4}
  - {id: request, type: request, size: len}
instances:
  is_flexible:
    value: release >= 12
types:
  request:
    seq:
      - {id: api_key, contents: [0, 1]}
      - {id: api_version, type: s2, -segue-release: {kafka-2.3: 11, kafka-2.7: 12}}
      - {id: correlation_id, type: s4}
      - {id: len_client_id, type: s2}
      - {id: client_id, type: str, size: len_client_id, if: len_client_id >= 0}
      - {id: header_tags, type: tags, if: _root.is_flexible}
      - {id: limits_and_session, size: 25}
      - {id: num_topics, type: s4, if: not _root.is_flexible}
      - {id: compact_topics, type: vlq_base128_le, if: _root.is_flexible}
      - id: topics
        type: topic
        repeat: expr
        repeat-expr: '_root.is_flexible ? compact_topics.value - 1 : num_topics'
      - {id: num_forgotten, type: s4, if: not _root.is_flexible}
      - {id: compact_forgotten, type: vlq_base128_le, if: _root.is_flexible}
      - id: forgotten
        type: forgotten_topic
        repeat: expr
        repeat-expr: '_root.is_flexible ? compact_forgotten.value - 1 : num_forgotten'
      - {id: rack_id, type: string}
      - {id: tags, type: tags, if: _root.is_flexible, -segue-omit: cluster-id}
  topic:
    seq:
      - {id: name, type: string}
      - {id: num_partitions, type: s4, if: not _root.is_flexible}
      - {id: compact_partitions, type: vlq_base128_le, if: _root.is_flexible}
      - id: partitions
        type: partition
        repeat: expr
        repeat-expr: '_root.is_flexible ? compact_partitions.value - 1 : num_partitions'
      - {id: tags, type: tags, if: _root.is_flexible}
  partition:
    seq:
      - {id: partition, type: s4}
      - {id: current_leader_epoch, type: s4}
      - {id: fetch_offset, type: s8}
      - {id: last_fetched_epoch, type: s4, if: _root.is_flexible, -segue-default: -1, -segue-loss: last-fetched-epoch}
      - {id: log_start_offset, type: s8}
      - {id: max_bytes, type: s4}
      - {id: tags, type: tags, if: _root.is_flexible}
  forgotten_topic:
    seq:
      - {id: name, type: string}
      - {id: num_partitions, type: s4, if: not _root.is_flexible}
      - {id: compact_partitions, type: vlq_base128_le, if: _root.is_flexible}
      - id: partitions
        type: s4
        repeat: expr
        repeat-expr: '_root.is_flexible ? compact_partitions.value - 1 : num_partitions'
      - {id: tags, type: tags, if: _root.is_flexible}
  string:
    seq:
      - {id: len, type: s2, if: not _root.is_flexible}
      - {id: compact, type: vlq_base128_le, if: _root.is_flexible}
      - {id: text, type: str, size: '_root.is_flexible ? compact.value - 1 : len'}
  tags:
    seq:
      - {id: num_tags, type: vlq_base128_le}
      - {id: tags, type: tag, repeat: expr, repeat-expr: num_tags.value}
  tag:
    seq:
      - {id: tag, type: vlq_base128_le}
      - {id: len, type: vlq_base128_le}
      - {id: data, size: len.value}
enums:
  releases:
    11: {id: v11, -segue-name: kafka-2.3}
    12: {id: v12, -segue-name: kafka-2.7}
