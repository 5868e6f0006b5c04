/** The .proto files from Google and Confluent that a schema may import without registering them. */
import type { DescFile } from '@bufbuild/protobuf';
import * as wkt from '@bufbuild/protobuf/wkt';

export const WELL_KNOWN_PROTO_FILES: ReadonlyMap<string, DescFile> = new Map(
  Object.values(wkt).flatMap((value) =>
    typeof value === 'object' && 'dependencies' in value ? [[value.proto.name, value]] : [],
  ),
);

/** Gives consecutive numbers to fields or enum values that are separated by semicolons. */
const numbered = (members: string, first = 1): string =>
  members
    .split(';')
    .map((member, at) => `${member} = ${first + at};`)
    .join('');
const message = (name: string, fields: string, rest = ''): string =>
  `message ${name} { ${numbered(fields)} ${rest} }`;
const enumOf = (name: string, values: string): string => `enum ${name} { ${numbered(values, 0)} }`;
const uses = (name: string): string => `import "google/protobuf/${name}.proto";`;

const DATE = 'int32 year; int32 month; int32 day';
const TIME = 'int32 hours; int32 minutes; int32 seconds; int32 nanos';
/** Confluent's custom options, such as `confluent.field_meta`: their file, extension number and name pattern. */
export const CONFLUENT_PROTO_META_OPTIONS: Readonly<{
  file: string;
  number: number;
  name: RegExp;
}> = {
  file: 'confluent/meta.proto',
  number: 1088,
  name: /^\.?confluent\.\w+_meta$/,
};
const META_OPTIONS = {
  File: 'file',
  Message: 'message',
  Field: 'field',
  Enum: 'enum',
  EnumValue: 'enum_value',
};

const PACKAGES = {
  'google.type': {
    calendar_period: enumOf(
      'CalendarPeriod',
      'CALENDAR_PERIOD_UNSPECIFIED; DAY; WEEK; FORTNIGHT; MONTH; QUARTER; HALF; YEAR',
    ),
    color:
      uses('wrappers') +
      message('Color', 'float red; float green; float blue; google.protobuf.FloatValue alpha'),
    date: message('Date', DATE),
    datetime:
      uses('duration') +
      message(
        'DateTime',
        `${DATE}; ${TIME}`,
        'oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }',
      ) +
      message('TimeZone', 'string id; string version'),
    dayofweek: enumOf(
      'DayOfWeek',
      'DAY_OF_WEEK_UNSPECIFIED; MONDAY; TUESDAY; WEDNESDAY; THURSDAY; FRIDAY; SATURDAY; SUNDAY',
    ),
    decimal: message('Decimal', 'string value'),
    expr: message('Expr', 'string expression; string title; string description; string location'),
    fraction: message('Fraction', 'int64 numerator; int64 denominator'),
    interval:
      uses('timestamp') +
      message(
        'Interval',
        'google.protobuf.Timestamp start_time; google.protobuf.Timestamp end_time',
      ),
    latlng: message('LatLng', 'double latitude; double longitude'),
    localized_text: message('LocalizedText', 'string text; string language_code'),
    money: message('Money', 'string currency_code; int64 units; int32 nanos'),
    month: enumOf(
      'Month',
      `MONTH_UNSPECIFIED; JANUARY; FEBRUARY; MARCH; APRIL; MAY; JUNE; JULY; AUGUST; SEPTEMBER;
      OCTOBER; NOVEMBER; DECEMBER`,
    ),
    phone_number: `message PhoneNumber { ${message('ShortCode', 'string region_code; string number')}
      oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }`,
    postal_address: message(
      'PostalAddress',
      `int32 revision; string region_code; string language_code; string postal_code;
      string sorting_code; string administrative_area; string locality; string sublocality;
      repeated string address_lines; repeated string recipients; string organization`,
    ),
    quaternion: message('Quaternion', 'double x; double y; double z; double w'),
    timeofday: message('TimeOfDay', TIME),
  },
  confluent: {
    meta:
      uses('descriptor') +
      message(
        'Meta',
        'string doc; map<string, string> params; repeated string tags; repeated Rule rules',
      ) +
      message('Rule', 'string name; string doc; string expr; string sql') +
      Object.entries(META_OPTIONS)
        .map(
          ([of, name]) =>
            `extend google.protobuf.${of}Options { Meta ${name}_meta = ${CONFLUENT_PROTO_META_OPTIONS.number}; }`,
        )
        .join(''),
  },
  'confluent.type': {
    decimal: message('Decimal', 'bytes value; uint32 precision; int32 scale'),
    variant: message('Variant', 'bytes metadata; bytes value'),
  },
  // Some Confluent clients import decimal.proto from `confluent/types/`, with an "s".
  'confluent.types': { decimal: 'import public "confluent/type/decimal.proto";' },
};

export const BUILT_IN_PROTO_SOURCES: ReadonlyMap<string, string> = new Map(
  Object.entries(PACKAGES).flatMap(([name, files]) =>
    Object.entries(files).map(([file, body]) => [
      `${name.replace('.', '/')}/${file}.proto`,
      `syntax = "proto3"; package ${name}; ${body}`,
    ]),
  ),
);

const TYPE_FILES: ReadonlyMap<string, string> = new Map([
  ...[...WELL_KNOWN_PROTO_FILES].flatMap(([path, { messages, enums }]) =>
    [...messages, ...enums].map(({ typeName }) => [typeName, path] as const),
  ),
  ...[...BUILT_IN_PROTO_SOURCES].flatMap(([path, text]) =>
    [...text.matchAll(/(?:message|enum) (\w+)/g)].map(
      ([, name]) => [[...path.split('/').slice(0, -1), name].join('.'), path] as const,
    ),
  ),
]);

/** Returns the path of the built-in .proto file that declares a type such as `google.type.Date`, if any. */
export const builtInProtoFileOf = (typeName: string): string | undefined =>
  TYPE_FILES.get(typeName.split('.', 3).join('.'));
