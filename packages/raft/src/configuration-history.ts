/**
 * The configurations in the log. A replica always uses the newest one, committed or not (thesis,
 * 4.1), and returns to the previous one if that entry is truncated.
 */
import { assert, defined } from '@relevo/base/assert';
import type { LogIndex } from '@relevo/base/ids';
import { decodeRaftConfiguration, type RaftConfiguration } from './configuration.ts';
import type { RaftLogEntry } from './messages.ts';

interface Version {
  /** The index of the entry or snapshot that holds this configuration, or 0 for the bootstrap configuration. */
  readonly index: LogIndex;
  readonly configuration: RaftConfiguration;
}

export class RaftConfigurationHistory {
  /** Sorted by index, never empty. */
  #versions: Version[];

  constructor(index: LogIndex, configuration: RaftConfiguration) {
    this.#versions = [{ index, configuration }];
  }

  get current(): RaftConfiguration {
    return this.#newest().configuration;
  }

  /** Index of the current configuration. It is pending while this is above the commit index. */
  get currentIndex(): LogIndex {
    return this.#newest().index;
  }

  /** The configuration that applies after entry `index`. */
  at(index: LogIndex): RaftConfiguration {
    const version = this.#versions.findLast((candidate) => candidate.index <= index);
    return defined(version, `the configuration as of entry ${index}`).configuration;
  }

  append(entry: RaftLogEntry): void {
    if (entry.kind !== 'configuration') return;
    assert(entry.index > this.currentIndex, 'configurations are appended in order', {
      index: entry.index,
    });
    const configuration = decodeRaftConfiguration(entry.data);
    this.#versions.push({ index: entry.index, configuration });
  }

  truncateFrom(index: LogIndex): void {
    const kept = this.#versions.filter((version) => version.index < index);
    assert(kept.length > 0, 'the first configuration is never truncated', { index });
    this.#versions = kept;
  }

  /** Drops the membership configurations that had already been superseded at log index `index`. */
  compactTo(index: LogIndex): void {
    const first = this.#versions.findLastIndex((version) => version.index <= index);
    if (first > 0) this.#versions.splice(0, first);
  }

  reset(index: LogIndex, configuration: RaftConfiguration): void {
    this.#versions = [{ index, configuration }];
  }

  #newest(): Version {
    return defined(this.#versions.at(-1), 'the newest configuration');
  }
}
