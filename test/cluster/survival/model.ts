const BATCH_INPUTS = 8;

/** What has happened to the inputs of an application. Inputs are the numbers from 0 on. */
export class Model {
  /** The inputs that were ever written, also those that the cluster has lost. */
  written: number[] = [];
  /** The inputs that the cluster has. */
  kept: number[] = [];
  /** What a reader has been given. It gets an input again if the cluster has lost its progress. */
  delivered: number[] = [];
  #unread: number[] = [];

  /** Returns the next inputs. */
  write(): number[] {
    const ids = Array.from({ length: BATCH_INPUTS }, (_, at) => this.written.length + at);
    for (const list of [this.written, this.kept, this.#unread]) list.push(...ids);
    return ids;
  }

  read(): void {
    this.delivered = sorted([...this.delivered, ...this.#unread.splice(0)]);
  }

  /** Returns a function that takes the cluster back to now. The world outside does not go back. */
  moment(): () => void {
    const [kept, unread] = [[...this.kept], [...this.#unread]];
    return () => void ([this.kept, this.#unread] = [kept, unread]);
  }
}

export const sorted = (ids: readonly number[]): number[] => ids.toSorted((a, b) => a - b);
