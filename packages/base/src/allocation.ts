/** Allocates byte arrays. On Node.js they are not zeroed, which is several times faster for small messages. */
const host = globalThis as unknown as {
  readonly Buffer?: { allocUnsafe(length: number): Uint8Array };
};
export const allocateUnsafe = (length: number): Uint8Array =>
  host.Buffer === undefined ? new Uint8Array(length) : host.Buffer.allocUnsafe(length);
