import type { MessageStream } from './ports.ts';

/** Tells a silent peer from one whose large message takes long on a slow network. */
export class ArrivalWatch {
  #missingBytes = 0;

  /** Whether a message is arriving, and has got further since the last call. */
  isMoving(stream: Pick<MessageStream<never>, 'missingBytes'> | undefined): boolean {
    const before = this.#missingBytes;
    this.#missingBytes = stream?.missingBytes?.() ?? 0;
    return this.#missingBytes > 0 && this.#missingBytes !== before;
  }
}
