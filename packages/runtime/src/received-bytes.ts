/** Counts the bytes that this process receives. The SDK counts too, but in its user's process nobody listens. */
let everyBytes = Infinity;
let countedBytes = 0;
let listener = (): void => undefined;

export function noteReceived(bytes: number): void {
  countedBytes += bytes;
  if (countedBytes < everyBytes) return;
  countedBytes = 0;
  listener();
}

/** Replaces the listener. It is called while bytes are being read, so it must only schedule its work. */
export function afterEachReceived(bytes: number, onReceived: () => void): void {
  everyBytes = bytes;
  listener = onReceived;
}
