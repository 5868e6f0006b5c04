/**
 * Lets typed topics use zod, Valibot, ArkType or any other Standard Schema (standardschema.dev).
 *
 * A record holds the value before the schema's transforms, and consumers run the schema on it. So a
 * transform takes effect only once, and its result need not be JSON.
 */
import type { Json } from '../exact-json.ts';
import { PayloadError, SchemaError } from '../schema.ts';
import type { SchemaFinding, PayloadWithoutSchemaId } from '../schema.ts';
import type { TypedSchema } from '../typed-schema.ts';
import { chooseJsonFormToProduce, mergeParsedFields } from './as-sent.ts';
import { createStrippedValueUnionBranchCheck, droppedFieldsWarner } from './branches.ts';
import { deriveJsonSchema } from './derive.ts';
import {
  ASYNC_SCHEMA_UNSUPPORTED_MESSAGE,
  UNDECLARED_PROPERTY_ADVICE,
} from './derived/refusals.ts';
import { findSchemaTransformedField, undoSchemaTransforms } from './forwarding.ts';
import { jsonPathText, jsonSchemaTitle } from './node.ts';
import type { JsonSchemaNode } from './node.ts';
import { arkTypeNodeValidator } from './parts/arktype.ts';
import type { ArkNode } from './parts/arktype.ts';
import {
  REJECTED_BY_SUBSCHEMA,
  LibrarySubschema,
  jsonRoundTrip,
  tryConvertValue,
  payloadErrorAtPath,
} from './parts/part.ts';
import type { JsonPathSteps } from './parts/part.ts';
import { valibotSubschema } from './parts/valibot.ts';
import { zodSubschema } from './parts/zod.ts';
import type { ZodNode } from './parts/zod.ts';
import {
  jsonSchemaProblemOfValue,
  decodeJsonPayload,
  encodeJsonPayload,
  isJsonValue,
  exactNumbersToDoubles,
} from './payload.ts';
import { stripForbiddenProperties } from './project.ts';
import { hasSchemaTransformOrigins, recordSchemaTransformOrigin } from './parse-origins.ts';
import { isDeepEqual } from './deep-equal.ts';
import type {
  StandardSchemaIssue,
  StandardSchemaResult,
  StandardSchema,
} from './standard-schema.ts';
import {
  applyIdempotentTransforms,
  findComputedDefault,
  withSchemaDefaults,
} from './stored-form.ts';
import { NOT_ALLOWED_BY_SCHEMA_MESSAGE } from './validate.ts';

export type { StandardSchema };

const COMPUTED_DEFAULT =
  'a computed default cannot be stored through a transform, so each reader would get another value; give all properties that have defaults';
const UNSTORED_DEFAULT =
  'no input gives its default, so the record would lack it, and be read differently if the default ever changes; give the value, or use prefault with an input in place of default';
const INVALID_DEFAULT =
  'its default is no valid input, so the record lacks it, and is read differently if the default ever changes; let the schema accept the default';
const READERS_DEFAULT =
  'a record lacks it and its default seems to be computed, so two readings can differ; let writers without the definition (HTTP, the command line, MQTT, connectors) give it, or use a constant default';

/** Adapts a zod, Valibot or ArkType schema for a topic. Throws a `SchemaError` if JSON Schema cannot express it. */
export function adaptStandardSchemaForTopic<In, Out>(
  schema: StandardSchema<In, Out>,
  warn?: (finding: SchemaFinding) => void,
): TypedSchema<In, Out> {
  const { text, root, known } = deriveJsonSchema(schema);
  const pruned = (node: JsonSchemaNode, value: unknown): Json =>
    stripForbiddenProperties(node, value as Json, { defaults: false });
  const parse = (value: unknown): Out => {
    const result = run(schema, value);
    if (!result.issues) return result.value;
    throw new PayloadError(findingOf(result.issues), { cause: result.issues });
  };
  const parts = partsOf(schema);
  const whole = parts ?? new LibrarySubschema({ run: parse, shape: () => ({ kind: 'leaf' }) });
  let computed: JsonPathSteps | undefined;
  /** Whether the candidate JSON `form` is valid, needs no further defaults, and parses to `output`. */
  const isFaithful = (form: unknown, output: unknown): boolean =>
    form !== REJECTED_BY_SUBSCHEMA &&
    !jsonSchemaProblemOfValue(root, form) &&
    isDeepEqual(whole.run(form), output) &&
    tryConvertValue((each) => withSchemaDefaults(whole, each), form) === form;
  const defaulted = (given: unknown): unknown => {
    let unstored: JsonPathSteps | undefined;
    let filled: unknown;
    const onUnstored = (path: JsonPathSteps, isPlain: boolean): void => {
      // A plain field's invalid default, as in `z.email().default('')`, has no other spelling.
      if (isPlain) warn?.({ path: jsonPathText(path), message: INVALID_DEFAULT });
      else unstored ??= path;
    };
    try {
      filled = withSchemaDefaults(whole, given, { onUnstored });
    } catch (error) {
      // We could not fill in the defaults one field at a time. Instead, parse the whole value with
      // the user's schema, and copy the defaults from the result.
      const output = parse(given);
      const form = chooseJsonFormToProduce(whole, root, given, output);
      if (isFaithful(form, output)) return form;
      throw error;
    }
    if (unstored) throw payloadErrorAtPath(unstored, UNSTORED_DEFAULT);
    return filled;
  };
  /** Copies defaults and normalized (say, trimmed) strings from the parsed `output` into the JSON to be written. */
  const completed = (stored: unknown, output: unknown): unknown => {
    for (const withStrings of [true, false]) {
      const full = mergeParsedFields(stored, output, withStrings);
      const form = isDeepEqual(full, stored)
        ? stored
        : tryConvertValue(jsonRoundTrip, pruned(root, full));
      if (isDeepEqual(form, stored) || jsonSchemaProblemOfValue(root, stored)) return stored;
      if (isFaithful(form, output)) return form;
    }
    return isDeepEqual(whole.run(stored), output) ? stored : REJECTED_BY_SUBSCHEMA;
  };
  const storedForm = (value: unknown): unknown => {
    const given = hasSchemaTransformOrigins(value)
      ? undoSchemaTransforms(whole, value, { kind: 'input' })
      : value;
    const input = defaulted(given);
    const output = parse(input);
    if (parts === undefined) return chooseJsonFormToProduce(whole, root, input, output);
    if (isDeepEqual(input, output) && isJsonValue(input)) return input;
    const stored = applyIdempotentTransforms(whole, input, output);
    if (stored === input && !jsonSchemaProblemOfValue(root, input)) return completed(input, output);
    // ArkType keeps undeclared properties, but the registered schema forbids them, so strip them.
    const declared = jsonSchemaProblemOfValue(root, stored) ? pruned(root, stored) : stored;
    if (declared !== stored && jsonSchemaProblemOfValue(root, declared)) return input;
    // `declared` is the user's `input` after transforms like `trim`, and without unknown
    // properties. It is safe to write if consumers parse it to the same result as `input`. We also
    // accept it if even `input` parses differently each time, as with a random fallback value.
    const isSafe =
      isDeepEqual(whole.run(declared), output) || !isDeepEqual(whole.run(input), output);
    return completed(isSafe ? declared : input, output);
  };
  const checked = (stored: unknown): PayloadWithoutSchemaId => {
    if (stored === REJECTED_BY_SUBSCHEMA) throw payloadErrorAtPath([], COMPUTED_DEFAULT);
    const finding = jsonSchemaProblemOfValue(root, stored);
    if (!finding) return encodeJsonPayload(stored);
    const advice =
      finding.message === NOT_ALLOWED_BY_SCHEMA_MESSAGE &&
      UNDECLARED_PROPERTY_ADVICE[schema['~standard'].vendor];
    throw new PayloadError(
      advice ? { ...finding, message: `${NOT_ALLOWED_BY_SCHEMA_MESSAGE}; ${advice}` } : finding,
    );
  };
  return {
    schemaType: 'JSON',
    definition: { text, references: [] },
    recordName: jsonSchemaTitle(root),
    encode: (value) => checked(storedForm(value)),
    encodeAsSent(key) {
      const input = undoSchemaTransforms(whole, key, { kind: 'input' });
      const stored = chooseJsonFormToProduce(whole, root, input, parse(input));
      return jsonSchemaProblemOfValue(root, stored)
        ? checked(storedForm(input))
        : encodeJsonPayload(stored);
    },
    inputOf: (value, from) => undoSchemaTransforms(whole, value, from),
    conversionOf(value, payload) {
      const stored = payload ? exactNumbersToDoubles(decodeJsonPayload(payload).value) : value;
      const output = whole.run(stored);
      const found = findSchemaTransformedField(value, stored, output);
      // The schema changes a field. Check again after applying idempotent transforms such as
      // `trim`: running those twice is harmless, so they should not be reported.
      return found && !payload
        ? findSchemaTransformedField(value, storedForm(value), output)
        : found;
    },
    reader(writer, onDropped) {
      const guard = writer
        ? createStrippedValueUnionBranchCheck(writer, text)
        : onDropped && droppedFieldsWarner(onDropped);
      return (payload) => {
        const { value, exact } = decodeJsonPayload(payload);
        const kept = pruned(known, value);
        guard?.(value, known === root || !writer ? kept : pruned(root, value));
        const input = exact ? exactNumbersToDoubles(kept) : kept;
        const output = parse(input);
        if (recordSchemaTransformOrigin(output, input)?.isFilled && warn && !computed) {
          computed = findComputedDefault(whole, input);
          if (computed) warn({ path: jsonPathText(computed), message: READERS_DEFAULT });
        }
        return output;
      };
    },
  };
}

function run<Out>(schema: StandardSchema<unknown, Out>, value: unknown): StandardSchemaResult<Out> {
  try {
    const result = schema['~standard'].validate(value);
    if (!('then' in result)) return result;
    // Async schemas are not supported. But zod also returns a promise if a transform throws, so
    // parse again synchronously to get that error.
    result.catch(() => undefined);
    if ('safeParse' in schema && typeof schema.safeParse === 'function') schema.safeParse(value);
  } catch (error) {
    if (!String(error).includes('Promise during synchronous'))
      return { issues: [{ message: `the schema threw ${String(error)}` }] };
  }
  throw new SchemaError(ASYNC_SCHEMA_UNSUPPORTED_MESSAGE);
}

function findingOf([issue]: readonly StandardSchemaIssue[]): SchemaFinding {
  const keys = Array.from(issue?.path ?? [], (step) =>
    typeof step === 'object' ? step.key : step,
  );
  return {
    path: jsonPathText(keys.map((key) => (typeof key === 'number' ? key : String(key)))),
    message: issue?.message ?? 'is invalid',
  };
}

/** Returns the structure of a zod, ArkType or Valibot schema, or undefined for another library. */
function partsOf(schema: StandardSchema): LibrarySubschema | undefined {
  const { vendor } = schema['~standard'];
  if (vendor === 'zod' && '_zod' in schema) return zodSubschema(schema as unknown as ZodNode);
  if (vendor === 'arktype' && 'kind' in schema)
    return arkTypeNodeValidator(schema as unknown as ArkNode);
  return vendor === 'valibot' ? valibotSubschema(schema) : undefined;
}
