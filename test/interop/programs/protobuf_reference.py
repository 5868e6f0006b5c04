"""Prints what protoc and Python's protobuf make of Google's API files and of generated schemas, as JSON.

Usage: protobuf_reference.py SCHEMA_COUNT
"""
import base64, itertools, json, math, pathlib, random, sys, tempfile

import grpc_tools
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message import DecodeError
from grpc_tools import protoc

SITE = pathlib.Path(grpc_tools.__file__).parent.parent
KEYS = "int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string".split()
SCALARS = KEYS + ["float", "double", "bytes"]
KNOWN = "Timestamp Duration Struct Value Any FieldMask Int64Value BytesValue".split()
DEFAULTS = {"sint64": "-0x7fffffffffffffff", "uint32": "017", "float": ".1", "double": "-inf", "bool": "true",
            "string": r"'a\"\n' '\u00e9'", "bytes": r'"\0\xffz"', "E": "B"}
OPTIONS = ["deprecated = true", "(o.rule).big = 18446744073709551615, (o.rule).inner.ratio = 1e-3",
           '(o.rule) = { tags: ["a", "b"], inner < big: 1 > names { key: "z" value: 1 } names { key: "a" } }',
           "(o.marks) = -1, (.o.marks) = 2"]
OPTIONS_FILE = """syntax = "proto3"; package o; import "google/protobuf/descriptor.proto";
message Rule { uint64 big = 1; float ratio = 2; repeated string tags = 3; Rule inner = 4; map<string, int32> names = 5; }
extend google.protobuf.FieldOptions { Rule rule = 50000; repeated sint32 marks = 50001; }"""
random.seed(1)
pick = random.choice
text_of = lambda data: base64.b64encode(data).decode()


def schema(package):
    syntax = pick(["proto2", "proto3", "proto3", "2023", "2024"])
    is_edition = syntax[0] == "2"
    ids = itertools.count()

    def field(number, types, in_oneof=False):
        name, kind = f"f{next(ids)}" + pick(["", "_id", "_a_b"]), pick(SCALARS + ["E", "E"] + types)
        options = [pick(OPTIONS + [f'json_name = "J{name}"'])] if random.random() < 0.2 else []
        label = pick({"proto2": ["optional"] * 2, "proto3": ["", "optional"]}.get(syntax, ["", ""]) + ["repeated"])
        if in_oneof:
            label = ""
        elif random.random() < 0.15:
            label, kind = "", f"map<{pick(KEYS)}, {kind}>"
        elif label == "repeated":
            if kind in KEYS[:-1]:
                options.append("features.repeated_field_encoding = EXPANDED" if is_edition else f"packed = {pick(['true', 'false'])}")
        elif syntax != "proto3" and kind in DEFAULTS:
            options.append(f"default = {DEFAULTS[kind]}")
        elif syntax == "proto2" and kind in SCALARS:
            label = pick(["optional", "required"])
        elif is_edition and kind in SCALARS:
            options.append("features.field_presence = IMPLICIT")
        if is_edition and kind[0] == "M" and random.random() < 0.3:
            options.append("features.message_encoding = DELIMITED")
        if syntax == "proto2" and (label or in_oneof) and random.random() < 0.1:
            return f"{label} group G{next(ids)} = {number} {{ {field(1, [])} }}"
        return f"{label} {kind} {name} = {number}" + (f" [{', '.join(options)}];" if options else ";")

    def message(name, depth):
        numbers = random.sample([*range(1, 30), 2047, 2048, 2**28, 2**29 - 1], 20)
        nested = [f"MNested{next(ids)}" for _ in range(random.randrange(3 - depth))]
        types = nested + ["MA", f"{package}.MB", "google.type.Money"] + ["google.protobuf." + each for each in random.sample(KNOWN, 3)]
        members = [message(each, depth + 1) for each in nested] + ["reserved 40, 50 to 60;"]
        members += [field(numbers.pop(), types) for _ in range(random.randrange(10))]
        if random.random() < 0.5:
            members.append(f"oneof choice {{ {' '.join(field(numbers.pop(), types, True) for _ in range(3))} }}")
        if syntax == "proto2":
            members.append(f"extensions 100 to 199; extend {name} {{ repeated sint32 more = 100; }}")
        random.shuffle(members)
        return f"message {name} {{\n" + "\n".join(members) + "\n}"

    imports = ["options", "google/type/money"] + ["google/protobuf/" + each for each in "timestamp duration struct any field_mask wrappers".split()]
    return "\n".join([f'{"edition" if is_edition else "syntax"} = "{syntax}"; package {package};',
                      *(f'import "{each}.proto";' for each in imports),
                      "enum E { A = 0; B = 7; C = -1; reserved 9 to max; }", message("MA", 0), message("MB", 0)])


def scalar(field):
    if field.enum_type:
        return pick([0, 7, -1] + ([] if field.enum_type.is_closed else [1000]))
    ranges = {Field.CPPTYPE_INT32: (-2**31, 2**31), Field.CPPTYPE_INT64: (-2**63, 2**63),
              Field.CPPTYPE_UINT32: (0, 2**32), Field.CPPTYPE_UINT64: (0, 2**64)}
    if field.cpp_type in ranges:
        low, end = ranges[field.cpp_type]
        return pick([low, end - 1, 0, random.randrange(low, end) >> random.randrange(32)])
    return pick({Field.TYPE_BOOL: [True, False], Field.TYPE_BYTES: [b"", random.randbytes(5)],
                 Field.TYPE_STRING: ["", "plain", '\ufeff"é\0😀', "long ü" * 25]}
                .get(field.type, [0.0, -0.0, 0.1, math.inf, math.nan, random.uniform(-1e30, 1e30)]))


def fill(message, depth):
    desc = message.DESCRIPTOR
    message.SetInParent()
    special = {"Timestamp": "1969-12-31T23:59:59.000001Z", "Duration": "-0.5s", "FieldMask": "aB.c,d",
               "Struct": {"a": [1.5, None, {"b": ""}]}, "Value": pick([None, False, "a", [], {}]),
               "Any": pick([{"@type": "x/google.type.Money", "units": "5"}, {"@type": "x/google.protobuf.Duration", "value": "1s"}])}
    if desc.name in special:
        return json_format.ParseDict(special[desc.name], message, descriptor_pool=pool)
    for field in [*desc.fields, *desc.extensions]:
        if not field.is_required and random.random() < 0.25 * (depth + 1):
            continue
        target = message.Extensions[field] if field.is_extension else getattr(message, field.name)
        for _ in range(random.randrange(1, 4) if field.is_repeated else 1):
            if field.message_type and field.message_type.GetOptions().map_entry:
                key, value = field.message_type.fields
                if value.message_type:
                    fill(target[scalar(key)], depth + 1)
                else:
                    target[scalar(key)] = scalar(value)
            elif field.message_type:
                fill(target.add() if field.is_repeated else target, depth + 1)
            elif field.is_repeated:
                target.append(scalar(field))
            else:
                setattr(message, field.name, scalar(field))


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def faults(desc, depth=0):
    """Yields the kind, the field's name and the bytes of fields that do not fit, also inside of nested messages."""
    for field in desc.fields:
        tag = lambda wire_type: varint(field.number << 3 | wire_type)
        is_32_bits = field.type in (Field.TYPE_FLOAT, Field.TYPE_FIXED32, Field.TYPE_SFIXED32)
        yield "mistyped", field.name, tag(0) + b"\1" if is_32_bits else tag(5) + bytes(4)
        above = {Field.TYPE_BOOL: 2, Field.TYPE_INT32: pick([2**31, 2**64 - 2**31 - 1]), Field.TYPE_UINT32: 2**32,
                 Field.TYPE_SINT32: 2**32, Field.TYPE_UINT64: 2**64,
                 Field.TYPE_ENUM: 8 if field.enum_type and field.enum_type.is_closed else 2**31}
        if field.type in above:
            yield "range", field.name, tag(0) + varint(above[field.type])
        if field.type == Field.TYPE_MESSAGE and depth == 0:
            for kind, name, data in faults(field.message_type, 1):
                yield kind, name, tag(2) + varint(len(data)) + data


def is_readable(kind, data):
    try:
        return kind.FromString(data).IsInitialized()
    except DecodeError:
        return False


def samples(desc, indexes):
    if desc.GetOptions().map_entry:
        return
    kind = message_factory.GetMessageClass(desc)
    for _ in range(3):
        message = kind()
        fill(message, 0)
        data = message.SerializeToString()
        places = random.sample(range(len(data)), min(len(data), 20))
        changes = [(at, random.randrange(256)) for at in places]
        wrong = list(faults(desc))
        yield {"name": desc.full_name, "message": indexes, "data": text_of(data),
               "json": json_format.MessageToJson(message, indent=None, descriptor_pool=pool, always_print_fields_with_no_presence=True),
               "cuts": [(at, is_readable(kind, data[:at])) for at in places],
               "damage": [(at, byte) for at, byte in changes if not is_readable(kind, data[:at] + bytes([byte]) + data[at + 1:])],
               "faults": [(why, name, text_of(tail)) for why, name, tail in random.sample(wrong, min(len(wrong), 10))]}
    for index, nested in enumerate(desc.nested_types):
        yield from samples(nested, indexes + [index])


generated = {f"p{index}.proto": schema(f"p{index}") for index in range(int(sys.argv[1]))}
texts = {str(path.relative_to(SITE)): path.read_text() for path in sorted(SITE.glob("google/**/*.proto"))}
texts.update({"options.proto": OPTIONS_FILE, **generated})
with tempfile.TemporaryDirectory() as folder:
    for name, text in texts.items():
        path = pathlib.Path(folder, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    if protoc.main(["protoc", f"-I{folder}", f"-I{SITE}/grpc_tools/_proto", "--include_imports", "--retain_options", f"-o{folder}/set", *texts]):
        sys.exit("protoc failed")
    files = descriptor_pb2.FileDescriptorSet.FromString(pathlib.Path(folder, "set").read_bytes()).file

pool = descriptor_pool.DescriptorPool()
result = []
for file in files:
    desc = pool.AddSerializedFile(file.SerializeToString())
    if file.name in texts:
        roots = desc.message_types_by_name.values() if file.name in generated else []
        result.append({"name": file.name, "text": texts[file.name], "imports": list(file.dependency),
                       "descriptor": text_of(file.SerializeToString()),
                       "samples": [each for index, root in enumerate(roots) for each in samples(root, [index])]})
print(json.dumps(result))
