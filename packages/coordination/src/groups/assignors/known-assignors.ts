import type { Assignor } from './assignor.ts';
import { withNewestTopologyMembers } from './newest-topology.ts';
import { rangeAssignor } from './range.ts';
import { uniformAssignor } from './uniform.ts';

export const DEFAULT_ASSIGNOR = 'uniform';

/** The server-side assignors, by the name that members ask for. */
export const ASSIGNORS: ReadonlyMap<string, Assignor> = new Map([
  [DEFAULT_ASSIGNOR, uniformAssignor],
  ['range', (input) => rangeAssignor(withNewestTopologyMembers(input))],
]);
