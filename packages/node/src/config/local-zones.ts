/**
 * The maximum number of zones (racks) in a cluster that `relevo start` or `startCluster` runs on
 * one machine.
 */

export const LOCAL_CLUSTER_ZONES_MAX = 9;

/** Assigns brokers to the zones a, b, c… round-robin, which spreads the quorum voters (brokers 1 to 3). */
const localZoneOf = (id: number, zones: number): string =>
  String.fromCharCode('a'.charCodeAt(0) + ((id - 1) % zones));

export const localZoneSettings = (
  id: number,
  zones: number,
): Readonly<Record<string, string | number>> => ({
  'broker.rack': localZoneOf(id, zones),
  'replica.selector.class': 'rack-aware',
  // With only two zones, a minimum of two would stop all writes when either is lost.
  'min.insync.racks': zones >= 3 ? 2 : 1,
});
