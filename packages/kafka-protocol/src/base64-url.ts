/** The six bits of a character in URL-safe base64, given by its code; -1 for other characters. */
export function base64UrlDigitValue(unit: number): number {
  if (unit >= 0x41 && unit <= 0x5a) return unit - 0x41;
  if (unit >= 0x61 && unit <= 0x7a) return unit - 0x61 + 26;
  if (unit >= 0x30 && unit <= 0x39) return unit - 0x30 + 52;
  if (unit === 0x2d) return 62;
  return unit === 0x5f ? 63 : -1;
}
