# A record in XDR behind the record mark of ONC RPC. Release 2.0 adds a byte to an opaque handle, and a size to each entry.
meta:
  id: xdr
  endian: be
  encoding: UTF-8
params:
  - {id: release, type: u4}
seq:
  - {id: mark, type: u4}
  - {id: record, type: record, size: mark & 0x7fffffff}
types:
  record:
    seq:
      - {id: xid, type: u4}
      - {id: len_handle, type: u4}
      - {id: handle, type: handle, size: len_handle}
      - {id: handle_padding, size: (4 - len_handle % 4) % 4}
      - {id: entries, type: link, repeat: until, repeat-until: _.has_entry == 0}
  handle:
    seq:
      - {id: generation, type: u1, if: _root.release >= 2, -segue-default: 1}
      - {id: id, size-eos: true}
  link:
    seq:
      - {id: has_entry, type: u4}
      - {id: entry, type: entry, if: has_entry != 0}
  entry:
    seq:
      - {id: len_name, type: u4}
      - {id: name, type: str, size: len_name}
      - {id: padding, size: (4 - _io.pos) % 4}
      - {id: size, type: u8, if: _root.release >= 2, -segue-default: 0, -segue-omit: size}
enums:
  releases:
    1: {id: v1, -segue-name: xdr-1.0}
    2: {id: v2, -segue-name: xdr-2.0}
