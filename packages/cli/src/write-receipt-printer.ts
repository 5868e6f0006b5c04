/** `produce --receipts`: prints a token for each written record, which `relevo verify receipt` can check later. */
import type { Delivery } from '@relevo/client';
import { utf8Encode } from '@relevo/base/bytes';
import { CommandError } from './exit-codes.ts';
import type { CliOutput } from './cli-output.ts';
import { formatCountWithNoun } from './units.ts';

export class WriteReceiptPrinter {
  /** Resolves when stdout has drained enough to take more receipts. */
  ready: Promise<void> = Promise.resolve();
  readonly #out: CliOutput;
  #withoutToken = 0;

  constructor(out: CliOutput) {
    this.#out = out;
  }

  print(delivery: Delivery): void {
    if (delivery.error !== undefined) return;
    const { topic, partition, baseOffset, recordCount, tokens = [] } = delivery;
    this.#withoutToken += recordCount - tokens.length;
    const lines = tokens.map((token, index) => {
      const receipt = { topic, partition, offset: baseOffset + index, token };
      return `${this.#out.json ? JSON.stringify(receipt) : token}\n`;
    });
    this.ready = this.#out.bytes(utf8Encode(lines.join('')));
  }

  /** Why some written records have no printed receipt; undefined: all have one. */
  async failure(): Promise<CommandError | undefined> {
    if (!(await this.#out.written())) {
      return new CommandError(
        'cannot write the receipts to stdout; some are missing, and the rest of the input was not sent',
      );
    }
    if (this.#withoutToken === 0) return undefined;
    return new CommandError(
      `no receipt for ${formatCountWithNoun(this.#withoutToken, 'written record')}: after a retry, the broker no longer ` +
        'knew the offsets; do not send them again',
    );
  }
}
