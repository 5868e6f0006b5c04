/** Joins the records of all connections for one partition into one call of the relay, which costs more than a small record. */
import type { ApiError } from '@relevo/base/errors';
import { retrying } from '../../shares/retries.ts';
import { pause } from '../patience.ts';
import type { PatienceDeps } from '../patience.ts';
import { SEND_RECORDS_MAX, SEND_TIMEOUT_DEFAULT_MS } from '../relay/plain-producer.ts';
import type { PlainRecord } from '../relay/records.ts';
import type { Relay } from '../relay/relay.ts';

const CALL_BYTES = 1024 * 1024;

export interface JointWritesDeps extends PatienceDeps {
  readonly relay: Relay;
}

export interface PlacedRecord extends PlainRecord {
  readonly topic: string;
  readonly partition: number;
  /** Its size in a batch. */
  readonly bytes: number;
}

interface Call {
  readonly records: PlacedRecord[];
  readonly written: Promise<void>;
  /** For more bytes. None is left once it has started. */
  room: number;
}

export class JointWrites {
  readonly #deps: JointWritesDeps;
  /** The last unfinished call, by topic and partition. */
  readonly #last = new Map<string, (Call | undefined)[]>();

  constructor(deps: JointWritesDeps) {
    this.#deps = deps;
  }

  /** If it fails, so do the records that wait behind it. So none overtakes it. */
  write(record: PlacedRecord): Promise<void> {
    let call = this.#last.get(record.topic)?.[record.partition];
    if (call === undefined || call.room <= 0 || call.records.length === SEND_RECORDS_MAX)
      call = this.#newCall(record);
    call.records.push(record);
    call.room -= record.bytes;
    return call.written;
  }

  #newCall({ topic, partition }: PlacedRecord): Call {
    const last = this.#last.get(topic) ?? [];
    const written = (last[partition]?.written ?? pause(this.#deps.timers, 0))
      .then(() => this.#send(topic, call))
      .finally(() => {
        if (last[partition] === call) last[partition] = undefined;
      });
    const call: Call = { records: [], written, room: CALL_BYTES };
    last[partition] = call;
    this.#last.set(topic, last);
    return call;
  }

  async #send(topic: string, call: Call): Promise<void> {
    const { relay, clock } = this.#deps;
    const endMs = clock.monotonicMs() + SEND_TIMEOUT_DEFAULT_MS;
    const waitsForRoom = ({ code }: ApiError): boolean =>
      code === 'THROTTLED' && clock.monotonicMs() < endMs;
    call.room = 0;
    await retrying(this.#deps, waitsForRoom, () =>
      relay.producer.send({ topic, records: call.records }),
    );
  }
}
