/**
 * Detects peers that were restored from an old backup, and so have lost Raft votes and entries. A
 * node generates an id each time it starts, and sends its peers the list. The file `peer-starts`
 * keeps each peer's newest id; the list of a restored peer lacks it.
 *
 * The file is written asynchronously, so a power cut may lose the newest ids. That is acceptable,
 * because the controller checks too (`decideBrokerRegistration`). A damaged file is discarded: a flipped
 * bit in it must not stop a healthy peer.
 */
import { isRestoredFromOldCopy } from '@relevo/base/incarnation';
import { errorMessageOf } from '@relevo/base/errors';
import type { Disk, Logger } from '@relevo/base/ports';
import {
  decodeCheckpoint,
  encodeCheckpoint,
  readFileIfReadable,
  replaceFileDurably,
} from '@relevo/log/files/checkpoint-file';
import type { ReplicaKey } from '@relevo/raft/replica-key';

const FILE = 'peer-starts';
const PEERS_MAX = 1000;

export interface RaftPeerRollbackDetectorDeps {
  readonly disk: Disk;
  readonly logger: Logger;
}

export class RaftPeerRollbackDetector {
  readonly #deps: RaftPeerRollbackDetectorDeps;
  readonly #path: string;
  /** The id of each peer's latest process start, by node id and directory id. Recently updated ones are last. */
  readonly #newest: Map<string, string>;
  #writing: Promise<void> | undefined;
  #isWritten = true;

  constructor(directory: string, deps: RaftPeerRollbackDetectorDeps) {
    this.#deps = deps;
    this.#path = `${directory}/${FILE}`;
    this.#newest = read(this.#path, deps);
  }

  /**
   * Detects a peer that was restored from an old backup. `incarnations` has an id for each time the
   * peer was started, oldest first. If it lacks the id that this node saw last, returns that id.
   * Otherwise stores the newest id for the next check.
   */
  missingStart(
    { id, directoryId }: ReplicaKey,
    incarnations: readonly string[],
  ): string | undefined {
    const name = `${id} ${directoryId}`;
    const known = this.#newest.get(name);
    const newest = incarnations.at(-1);
    if (known !== undefined && isRestoredFromOldCopy(incarnations, known)) return known;
    if (newest === undefined || newest === known) return undefined;
    this.#newest.delete(name);
    this.#newest.set(name, newest);
    for (const oldest of this.#newest.keys()) {
      if (this.#newest.size <= PEERS_MAX) break;
      this.#newest.delete(oldest);
    }
    this.#isWritten = false;
    this.#writing ??= this.#write();
    return undefined;
  }

  /** Resolves when no write is in progress. */
  async close(): Promise<void> {
    await this.#writing;
  }

  async #write(): Promise<void> {
    while (!this.#isWritten) {
      this.#isWritten = true;
      const lines = [...this.#newest].map(([name, start]) => `${name} ${start}`);
      try {
        await replaceFileDurably(this.#deps.disk, this.#path, encodeCheckpoint(lines));
      } catch (error) {
        const facts = { path: this.#path, error: errorMessageOf(error) };
        this.#deps.logger.warn(
          'could not save when the other controllers last started (peer-starts)',
          facts,
        );
      }
    }
    this.#writing = undefined;
  }
}

function read(path: string, { disk, logger }: RaftPeerRollbackDetectorDeps): Map<string, string> {
  const newest = new Map<string, string>();
  const bytes = readFileIfReadable(disk, path);
  if (bytes === undefined) return newest;
  const lines = decodeCheckpoint(bytes);
  if (lines === undefined) {
    logger.warn(
      'peer-starts, which records the last start of each other controller, is damaged: continuing with an empty one',
      {
        path,
      },
    );
    return newest;
  }
  for (const line of lines) {
    const [id, directoryId, start, ...more] = line.split(' ');
    if (id === undefined || directoryId === undefined || start === undefined) continue;
    if (more.length === 0) newest.set(`${id} ${directoryId}`, start);
  }
  return newest;
}
