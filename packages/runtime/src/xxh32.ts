/** XXH32 with seed 0: the checksum of LZ4 frames. */
const [P1, P2, P3, P4, P5] = [2654435761, 2246822519, 3266489917, 668265263, 374761393];

const turn = (value: number, by: number): number => (value << by) | (value >>> (32 - by));
const round = (lane: number, word: number): number =>
  Math.imul(turn(lane + Math.imul(word, P2), 13), P1);

export function xxh32(data: Buffer): number {
  let at = 0;
  let hash = P5;
  if (data.length >= 16) {
    let [a, b, c, d] = [P1 + P2, P2, 0, -P1];
    for (; at + 16 <= data.length; at += 16) {
      a = round(a, data.readInt32LE(at));
      b = round(b, data.readInt32LE(at + 4));
      c = round(c, data.readInt32LE(at + 8));
      d = round(d, data.readInt32LE(at + 12));
    }
    hash = turn(a, 1) + turn(b, 7) + turn(c, 12) + turn(d, 18);
  }
  hash += data.length;
  for (; at + 4 <= data.length; at += 4) {
    hash = Math.imul(turn(hash + Math.imul(data.readInt32LE(at), P3), 17), P4);
  }
  for (const byte of data.subarray(at)) hash = Math.imul(turn(hash + Math.imul(byte, P5), 11), P1);
  hash = Math.imul(hash ^ (hash >>> 15), P2);
  hash = Math.imul(hash ^ (hash >>> 13), P3);
  return (hash ^ (hash >>> 16)) >>> 0;
}
