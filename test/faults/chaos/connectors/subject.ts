/** One connector under faults. The run starts brokers and workers, feeds the records in steps, and injects faults in between. */
import type { Relevo } from '@relevo/client';

/** This part of the records is there before the workers start, for a first copy. */
export const FIRST_SHARE = 0.3;

export interface Setting {
  readonly relevo: Relevo;
  /** An empty one, for servers and files. */
  readonly directory: string;
  /** It exists, with 4 partitions. The pipeline reads or writes it. */
  readonly topic: string;
  readonly records: number;
}

export interface Subject {
  /** The pipeline's `source` or `sink`. */
  readonly connector: { readonly source: object } | { readonly sink: object };
  /** The first worker is then killed in the middle of that copy. */
  readonly hasFirstCopy?: boolean;
  /** Writes the records with these numbers: to the other system for a source, to the topic for a sink. */
  feed(from: number, to: number): Promise<void>;
  /** Kills the other system with SIGKILL, and starts it again. A source is not fed meanwhile. */
  crash?(): Promise<void>;
  /**
   * What breaks the guarantee, read with the other system's own client; empty: it holds. Called after the last record until
   * it is empty, and once more when the workers have stopped.
   */
  problems(): Promise<readonly string[]>;
  close(): Promise<void>;
}

export type StartSubject = (setting: Setting) => Promise<Subject>;
