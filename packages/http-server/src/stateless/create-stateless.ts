/** Creates the services for HTTP clients, which may send each request to a different broker. */
import type { Component } from '@relevo/node/component';
import type { KeyedSends } from '@relevo/services/relay/keyed-sends';
import { GroupLeases } from './group-leases.ts';
import type { GroupLeasesDeps } from './group-leases.ts';
import { GroupTakes } from './group-takes.ts';
import type { GroupTakesDeps } from './group-takes.ts';
import { JobTakes } from './job-takes.ts';
import type { JobTakesDeps } from './job-takes.ts';
import { Pages } from './pages.ts';
import type { PagesDeps } from './pages.ts';
import { Purges } from './purges.ts';
import type { PurgesDeps } from './purges.ts';
import { RecordCodec } from './record-codec.ts';
import type { RecordCodecDeps } from './record-codec.ts';

export interface StatelessServices {
  readonly recordCodec: RecordCodec;
  readonly pages: Pages;
  readonly purges: Purges;
  readonly keyedSends: KeyedSends;
  readonly groupTakes: GroupTakes;
  readonly jobTakes: JobTakes;
}

type Deps = Pick<StatelessServices, 'keyedSends'> &
  GroupLeasesDeps &
  GroupTakesDeps &
  JobTakesDeps &
  PagesDeps &
  PurgesDeps &
  RecordCodecDeps;

export function createStateless(
  deps: Omit<Deps, 'pages' | 'leases' | 'recordCodec'>,
): StatelessServices & { readonly component: Component } {
  const recordCodec = new RecordCodec(deps);
  const pages = new Pages({ ...deps, recordCodec });
  const leases = new GroupLeases(deps);
  const jobTakes = new JobTakes({ ...deps, recordCodec });
  const stop = (): void => {
    jobTakes.stop();
    leases.stop();
  };
  return {
    recordCodec,
    pages,
    purges: new Purges({ ...deps, pages }),
    jobTakes,
    keyedSends: deps.keyedSends,
    groupTakes: new GroupTakes({ ...deps, pages, leases }),
    component: { name: 'services without a connection', stop },
  };
}
