/**
 * Where the scan for retained messages begins. A partition's origin is its end offset when MQTT
 * first used the topic. Other protocols may have written retained messages before that.
 */

/**
 * How many offsets before the origin are scanned. The first subscribers wait for the scan, so it
 * cannot cover a log of any length. docs/reference/mqtt.md names this number.
 */
const LOOK_BACK_OFFSETS = 100_000;

export const retainedScanStartOffset = (origin: number): number =>
  Math.max(0, origin - LOOK_BACK_OFFSETS);
