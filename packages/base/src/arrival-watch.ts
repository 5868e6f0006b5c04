import type { RpcStreamSender } from './ports.ts';

/** Detects that a large message is still arriving, so that a slow network is not mistaken for a dead peer. */
export class LargeMessageProgressDetector {
  #missingBytes = 0;

  /** Whether a message is partly received, and more of its bytes have arrived since the last call. */
  isReceiving(stream: Pick<RpcStreamSender<never>, 'missingBytes'> | undefined): boolean {
    const before = this.#missingBytes;
    this.#missingBytes = stream?.missingBytes?.() ?? 0;
    return this.#missingBytes > 0 && this.#missingBytes !== before;
  }
}
