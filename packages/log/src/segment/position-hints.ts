import type { Offset } from '@relevo/base/ids';

const HINTS_MAX = 16;

/**
 * Remembers where the last few reads ended, so that a follower or consumer that continues there
 * needs no search. Unlike the index these positions are exact batch boundaries.
 */
export class ReadPositionCache {
  readonly #offsets: number[] = [];
  readonly #positions: number[] = [];
  #next = 0;

  find(offset: Offset): number | undefined {
    const at = this.#offsets.indexOf(offset);
    return at === -1 ? undefined : this.#positions[at];
  }

  add(offset: Offset, position: number): void {
    if (this.#offsets.includes(offset)) return;
    this.#offsets[this.#next] = offset;
    this.#positions[this.#next] = position;
    this.#next = (this.#next + 1) % HINTS_MAX;
  }
}
