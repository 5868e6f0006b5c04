/** Commits the records and offsets of a worker's tasks. Commits requested during a transaction share the next one. */
import type {
  PreparedRecord,
  CommittableOffset,
  TransactionalMember,
} from '@relevo/client/internal';
import { FatalError } from '../errors.ts';

interface Commit {
  readonly progress: CommittableOffset;
  readonly records: readonly PreparedRecord[];
}

export class TransactionalCommitter {
  readonly #member: TransactionalMember;
  #last: Promise<unknown> = Promise.resolve();
  #next: { readonly commits: Commit[]; readonly done: Promise<readonly Commit[]> } | undefined;

  constructor(member: TransactionalMember) {
    this.#member = member;
  }

  /** Commits records and an offset atomically. If this rejects, the commit may still have succeeded. */
  async commit(
    progress: CommittableOffset,
    records: readonly PreparedRecord[] = [],
  ): Promise<void> {
    const commit = { progress, records };
    if (!(await this.#join([commit])).includes(commit))
      throw new Error('Relevo has not confirmed a commit');
  }

  /** Ends any transaction whose outcome is unknown, because it blocks fetching the group's committed offsets. */
  async settle(): Promise<void> {
    if (this.#member.isUnsettled) await this.#join([]);
  }

  #join(commits: readonly Commit[]): Promise<readonly Commit[]> {
    this.#next ??= { commits: [], done: this.#last.then(() => this.#run()) };
    this.#next.commits.push(...commits);
    this.#last = this.#next.done.catch(() => undefined);
    return this.#next.done;
  }

  /** Runs one transaction for the queued commits, and resolves to the ones that it has committed. */
  async #run(): Promise<readonly Commit[]> {
    const commits = (this.#next?.commits ?? []).filter(({ progress }) => progress.isValid());
    this.#next = undefined;
    const offsets = await this.#member
      .commit(
        commits.map(({ records }) => records),
        commits.map(({ progress }) => progress),
      )
      .catch((error: Error) => {
        throw new FatalError(error.message);
      });
    return offsets === undefined ? [] : commits;
  }
}
