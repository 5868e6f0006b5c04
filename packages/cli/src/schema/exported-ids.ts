/**
 * Keeps the meaning of schema ids in exported records. An id belongs to one cluster, but a GUID is
 * the same wherever its schema is. So an export adds the GUID, and an import compares it.
 */
import { RelevoError } from '@relevo/client';
import { SCHEMA_ID_HEADERS, schemaIdOf } from '@relevo/schema/framing';
import type { RecordKeyOrValuePart, SchemaId } from '@relevo/schema/framing';
import { undefinedIfNotFound } from '@relevo/schema/json-records';
import type { RawRecord } from '@relevo/schema/json-records';
import type { CommandContext } from '../context.ts';
import { CommandError } from '../exit-codes.ts';
import { recordWith } from '../record-json.ts';
import type { ParsedLine, PrintableRecord, SchemaGuids } from '../record-json.ts';

const PARTS = ['key', 'value'] as const;
/** Binary data can look like any number of ids, so an export asks for no more than this many. */
const EXPORT_LOOKUPS_MAX = 10_000;
const EXPORT_LOOKUP_MS = 5_000;

/** Returns a function that loads the GUIDs of some records, and returns a function that adds them to each. */
export function schemaGuidAdder(
  context: CommandContext,
): (records: readonly PrintableRecord[]) => Promise<(record: PrintableRecord) => PrintableRecord> {
  const guids = {
    key: new Map<SchemaId, string | null>(),
    value: new Map<SchemaId, string | null>(),
  };
  let lookups = 0;
  const add = (record: PrintableRecord): PrintableRecord => {
    const [keyId, valueId] = [idOf(record, 'key'), idOf(record, 'value')];
    if (keyId === undefined && valueId === undefined) return record;
    const schemaGuids = { key: guids.key.get(keyId ?? 0), value: guids.value.get(valueId ?? 0) };
    return recordWith(record, { schemaGuids });
  };
  return async (records) => {
    for (const record of records)
      for (const part of PARTS) {
        const id = idOf(record, part);
        if (id === undefined || guids[part].has(id) || lookups++ >= EXPORT_LOOKUPS_MAX) continue;
        try {
          guids[part].set(id, await guidOf(context, record.topic, part, id, EXPORT_LOOKUP_MS));
        } catch (thrown) {
          if (!(thrown instanceof RelevoError)) throw thrown;
          // Records can be saved without the registry. Their import then needs --same-schemas.
          lookups = EXPORT_LOOKUPS_MAX;
        }
      }
    return add;
  };
}

/** Refuses imported lines whose schema ids may mean something else in this cluster. */
export class ImportedSchemaIds {
  readonly #context: CommandContext;
  readonly #topic: string;
  readonly #seen = new Set<string>();
  readonly #unchecked: (() => Promise<void>)[] = [];

  constructor(context: CommandContext, topic: string) {
    this.#context = context;
    this.#topic = topic;
  }

  /** Whether `check` must be awaited before the latest line is sent. */
  get hasUnchecked(): boolean {
    return this.#unchecked.length > 0;
  }

  add(line: ParsedLine, lineNumber: number): void {
    for (const part of PARTS) {
      const [id, guid] = [idOf(line, part), line.schemaGuids[part]];
      if (id === undefined || guid === null) continue;
      const claim = `${part} ${id} ${guid} ${line.isExported}`;
      if (this.#seen.has(claim)) continue;
      this.#seen.add(claim);
      this.#unchecked.push(async () => {
        const own = await guidOf(this.#context, this.#topic, part, id);
        // An unknown id in a line that was written by hand is only binary data.
        if (own === guid || (own === null && guid === undefined && !line.isExported)) return;
        if (typeof id === 'string' && own !== null) return;
        throw new CommandError(`line ${lineNumber}: ${refusalText(part, id, guid, own)}`);
      });
    }
  }

  async check(): Promise<void> {
    for (const check of this.#unchecked.splice(0)) await check();
  }
}

function refusalText(
  part: RecordKeyOrValuePart,
  id: SchemaId,
  guid: SchemaGuids['key'],
  own: string | null,
): string {
  const keys = part === 'key' ? '-keys' : '';
  const copy = `export with "consume --json --decode${keys}", register the schema here, and add --encode${keys}`;
  if (guid === undefined)
    return `the ${part} seems to name schema ${id}, but the line does not say of which cluster; if it is this one, or the bytes are no id, add --same-schemas; otherwise ${copy}`;
  return `the ${part} names schema ${id}, which is ${own === null ? 'unknown' : 'another schema'} in this cluster; ${copy}`;
}

function idOf(record: Omit<RawRecord, 'topic'>, part: RecordKeyOrValuePart): SchemaId | undefined {
  const data = record[part];
  const header = record.headers.findLast(([name]) => name === SCHEMA_ID_HEADERS[part])?.[1];
  const id = data === null ? undefined : schemaIdOf(data, header ?? undefined);
  return typeof id === 'number' && id <= 0 ? undefined : id;
}

/** Returns null if the cluster has no schema with this id. */
async function guidOf(
  { connect, signal }: CommandContext,
  topic: string,
  part: RecordKeyOrValuePart,
  id: SchemaId,
  timeoutMs?: number,
): Promise<string | null> {
  const { schemas } = (await connect()).admin;
  const name = typeof id === 'number' ? { id } : { guid: id };
  const call = {
    topic,
    preferredSubject: `${topic}-${part}`,
    signal,
    ...(timeoutMs && { timeoutMs }),
  };
  return (await schemas.get({ ...name, ...call }).catch(undefinedIfNotFound))?.guid ?? null;
}
