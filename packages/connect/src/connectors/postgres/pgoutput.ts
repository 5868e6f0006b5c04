/** The messages of streaming replication, with version 1 of the pgoutput format inside. */
import { Buffer } from 'node:buffer';

/** The text of each column. Undefined: a large (TOAST) value that has not changed, and was not sent. */
export type PgoutputTuple = (string | null | undefined)[];

export interface PgoutputRelation {
  readonly kind: 'relation';
  readonly oid: number;
  /** REPLICA IDENTITY FULL, which marks all columns as key. */
  readonly isFull: boolean;
  readonly columns: readonly { isKey: boolean; name: string; typeOid: number }[];
}

export interface RowChange {
  readonly kind: 'row';
  /** The operation, in Debezium's codes: r = snapshot read, c = insert, u = update, d = delete, t = truncate. */
  readonly op: 'r' | 'c' | 'u' | 'd' | 't';
  readonly lsn: bigint;
  readonly oid: number;
  readonly before: PgoutputTuple | null;
  readonly after: PgoutputTuple | null;
  /** Whether `after` lacks TOAST values that could not be looked up, because the row has since been deleted. */
  readonly isGone?: boolean;
}

type Change =
  | RowChange
  | { kind: 'truncate'; lsn: bigint; oids: number[] }
  | { kind: 'message'; lsn: bigint; prefix: string; content: Buffer };

export type PgoutputMessage =
  | Change
  | PgoutputRelation
  | { kind: 'begin'; commitLsn: bigint; atMs: number; xid: number }
  | { kind: 'commit' | 'keepalive'; endLsn: bigint }
  | { kind: 'other' };

const OPS = { I: 'c', U: 'u', D: 'd' } as const;
const EPOCH_MS = Date.UTC(2000, 0);
/** The size of the XLogData header: a tag, two LSNs and a time. */
const HEADER_BYTES = 25;

export function parseLsn(text: string): bigint {
  const [high = '', low = ''] = text.split('/');
  return BigInt(`0x${high}${low.padStart(8, '0')}`);
}

export const lsnText = (lsn: bigint): string =>
  `${(lsn >> 32n).toString(16)}/${(lsn & 0xffff_ffffn).toString(16)}`.toUpperCase();

/**
 * Builds a standby status update that confirms the commits before `lsn`, and asks for a reply. It
 * does not add the usual 1 to `lsn`, or the server could skip a transaction that commits exactly
 * there.
 */
export function standbyStatusUpdate(lsn: bigint): Buffer {
  const bytes = Buffer.alloc(34);
  let at = bytes.write('r');
  for (const field of [lsn, lsn, lsn, BigInt(Date.now() - EPOCH_MS) * 1000n])
    at = bytes.writeBigUInt64BE(field, at);
  bytes[at] = 1;
  return bytes;
}

export function decodePgoutputMessage(bytes: Buffer): PgoutputMessage {
  const reader = new PgoutputReader(bytes);
  const isKeepalive = reader.tag() === 'k';
  const lsn = reader.uint64();
  if (isKeepalive) return { kind: 'keepalive', endLsn: lsn };
  reader.at = HEADER_BYTES;
  const tag = reader.tag();
  switch (tag) {
    case 'B':
      return {
        kind: 'begin',
        commitLsn: reader.uint64(),
        atMs: EPOCH_MS + Number(reader.uint64() / 1000n),
        xid: reader.uint(4),
      };
    case 'C':
      reader.at += 1 + 8; // Flags, and the commit's LSN.
      return { kind: 'commit', endLsn: reader.uint64() };
    case 'I':
    case 'U':
    case 'D': {
      const oid = reader.uint(4);
      const before = reader.tag() === 'N' ? null : reader.tuple();
      const after = before === null || reader.tag() === 'N' ? reader.tuple() : null;
      return { kind: 'row', op: OPS[tag], lsn, oid, before, after };
    }
    case 'T': {
      const [length, _options] = [reader.uint(4), reader.uint(1)];
      return { kind: 'truncate', lsn, oids: Array.from({ length }, () => reader.uint(4)) };
    }
    case 'M': {
      const [_flags, lsn, prefix, _length] = [
        reader.uint(1),
        reader.uint64(),
        reader.name(),
        reader.uint(4),
      ];
      return { kind: 'message', lsn, prefix, content: Buffer.from(bytes.subarray(reader.at)) };
    }
    case 'R': {
      const [oid, _schema, _name, identity] = [
        reader.uint(4),
        reader.name(),
        reader.name(),
        reader.tag(),
      ];
      const columns = Array.from({ length: reader.uint(2) }, () => {
        const [flags, name, typeOid, _modifier] = [
          reader.uint(1),
          reader.name(),
          reader.uint(4),
          reader.uint(4),
        ];
        return { isKey: flags === 1, name, typeOid };
      });
      return { kind: 'relation', oid, isFull: identity === 'f', columns };
    }
    default:
      return { kind: 'other' };
  }
}

class PgoutputReader {
  at = 0;
  readonly #bytes: Buffer;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  tag(): string {
    return String.fromCharCode(this.#bytes[this.at++] ?? 0);
  }

  uint(length: number): number {
    return this.#bytes.readUIntBE((this.at += length) - length, length);
  }

  uint64(): bigint {
    return this.#bytes.readBigUInt64BE((this.at += 8) - 8);
  }

  name(): string {
    return this.#text(this.#bytes.indexOf(0, this.at) + 1 - this.at).slice(0, -1);
  }

  tuple(): PgoutputTuple {
    const tuple: PgoutputTuple = [];
    for (let left = this.uint(2); left > 0; left--) {
      const tag = this.tag();
      tuple.push(tag === 'n' ? null : tag === 'u' ? undefined : this.#text(this.uint(4)));
    }
    return tuple;
  }

  #text(length: number): string {
    return this.#bytes.toString(undefined, this.at, (this.at += length));
  }
}
