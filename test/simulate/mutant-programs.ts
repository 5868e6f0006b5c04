/** The bundles of the simulator that contain mutations. Each process of such a bundle runs with one of them. */
import { rmSync } from 'node:fs';
import { defined } from '@relevo/base/assert';
import { bundleSimulator } from '../../scripts/bundle-simulator.mjs';
import { allMutations, mutatedSources } from './mutation-list.ts';
import type { Mutation } from './mutation-list.ts';

export class MutantPrograms {
  /** By the names of their mutations. */
  readonly #programs = new Map<string, string>();
  #expected: readonly Mutation[];

  /** The first program also contains the `expected` mutations. */
  constructor(expected: readonly Mutation[]) {
    this.#expected = expected;
  }

  /** Returns the path of a program with this mutation. Rejects if the mutation does not fit the source. */
  async with(name: string): Promise<string> {
    if (!this.#programs.has(name)) {
      const mutation = allMutations().find((one) => one.name === name);
      const own = defined(mutation, `mutation ${name}`);
      const others = this.#expected.filter(fits);
      this.#expected = [];
      // If one text cannot be bundled, each mutation gets a program of its own, so that only that one fails.
      if (others.length > 0) await this.#bundle(others).catch(() => {});
      if (!this.#programs.has(name)) await this.#bundle([own]);
    }
    return defined(this.#programs.get(name), `a program with ${name}`);
  }

  delete(): void {
    for (const program of this.#programs.values()) rmSync(program, { force: true });
  }

  async #bundle(mutations: readonly Mutation[]): Promise<void> {
    const mutants = new Map(mutations.map((one) => [one.name, mutatedSources(one)]));
    const program: string = await bundleSimulator(process.cwd(), mutants);
    for (const name of mutants.keys()) this.#programs.set(name, program);
  }
}

function fits(mutation: Mutation): boolean {
  try {
    mutatedSources(mutation);
    return true;
  } catch {
    return false;
  }
}
