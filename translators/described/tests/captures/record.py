"""Writes the captures of kafka, xdr, thrift and protobuf with each format's own library.

Needs Python 3.11, whose standard library has xdrlib, and `pip install kio==0.6.5 thrift==0.25.0 protobuf==7.37.1`.

The cases `old` and `new` have equal content. The case `more` adds what only the new release can hold.
"""

import datetime
import importlib
import io
import pathlib
import struct
import xdrlib

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, proto
from kio.serial import entity_writer
from thrift.protocol.TCompactProtocol import TCompactProtocol
from thrift.Thrift import TType
from thrift.transport import TTransport

# Sizes around the point where a varint needs its second byte.
SIZES = [0, 1, 2, 3, 110, 120, 126, 127, 128]


def kafka(size, is_new, has_more):
    version = 12 if is_new else 11
    fetch = importlib.import_module(f"kio.schema.fetch.v{version}.request")
    epoch, cluster = ({"last_fetched_epoch": 4}, {"cluster_id": "east"}) if has_more else ({}, {})
    partition = fetch.FetchPartition(partition=size, fetch_offset=1 << 40, partition_max_bytes=4096, **epoch)
    request = fetch.FetchRequest(
        max_wait=datetime.timedelta(milliseconds=500),
        min_bytes=1,
        topics=(fetch.FetchTopic(topic="t" * size, partitions=(partition,)),),
        forgotten_topics_data=(fetch.ForgottenTopic(topic="old", partitions=tuple(range(size))),),
        **cluster,
    )
    header = request.__header_schema__(
        request_api_key=1, request_api_version=version, correlation_id=size, client_id="fetcher" if size else None
    )
    out = io.BytesIO()
    for entity in header, request:
        entity_writer(type(entity))(out, entity)
    return struct.pack(">i", out.tell()) + out.getvalue()


def xdr(size, is_new, has_more):
    packer = xdrlib.Packer()

    def entry(name):
        packer.pack_string(name)
        if is_new:
            packer.pack_uhyper(4096 if has_more else 0)

    packer.pack_uint(size)
    packer.pack_opaque(b"\1" * is_new + b"h" * size)
    packer.pack_list([b"n" * length for length in range(size % 7)], entry)
    return struct.pack(">I", 1 << 31 | len(packer.get_buffer())) + packer.get_buffer()


def thrift(size, _is_new, has_more):
    memory = TTransport.TMemoryBuffer()
    frames = TTransport.TFramedTransport(memory)
    out = TCompactProtocol(frames)

    def write(fields):
        out.writeStructBegin("")
        for number, (kind, write_value, value) in enumerate(fields, 1):
            out.writeFieldBegin("", kind, number)
            write_value(value)
            out.writeFieldEnd()
        out.writeFieldStop()
        out.writeStructEnd()

    replica = [(TType.STRING, out.writeString, "r" * size)] + [(TType.I64, out.writeI64, 70000)] * has_more
    write([(TType.I32, out.writeI32, -size), (TType.STRUCT, write, replica), (TType.STRING, out.writeString, "end")])
    frames.flush()
    return memory.getvalue()


def protobuf(size, _is_new, has_more):
    file = descriptor_pb2.FileDescriptorProto(name="report.proto")
    field = descriptor_pb2.FieldDescriptorProto
    block, report = file.message_type.add(name="Block"), file.message_type.add(name="Report")
    block.field.add(name="data", number=1, type=field.TYPE_BYTES)
    block.field.add(name="zone", number=2, type=field.TYPE_STRING)
    block.field.add(name="length", number=3, type=field.TYPE_UINT64)
    report.field.add(name="node", number=1, type=field.TYPE_UINT32)
    report.field.add(name="blocks", number=2, type=field.TYPE_MESSAGE, type_name="Block", label=field.LABEL_REPEATED)
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    message = message_factory.GetMessageClass(pool.FindMessageTypeByName("Report"))(node=300)
    message.blocks.add(data=b"d" * size, length=size, **({"zone": "eu-central-1"} if has_more else {}))
    out = io.BytesIO()
    proto.serialize_length_prefixed(message, out)
    return out.getvalue()


for make, old, new in (kafka, "2.3", "2.7"), (xdr, "1.0", "2.0"), (thrift, "1.0", "2.0"), (protobuf, "1.0", "2.0"):
    name = make.__name__
    directory = pathlib.Path(__file__).parent / name
    directory.mkdir(exist_ok=True)
    for case, release in ("old", old), ("new", new), ("more", new):
        frames = b"".join(make(size, release == new, case == "more") for size in SIZES)
        (directory / f"{case}.dialer.{name}-{release}").write_bytes(frames)
