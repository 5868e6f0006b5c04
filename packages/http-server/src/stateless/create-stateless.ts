/** Creates the services for HTTP clients, which may send each request to a different broker. */
import type { NodeComponent } from '@relevo/node/component';
import type { IdempotentSends } from '@relevo/services/relay/keyed-sends';
import { GroupOffsetLeases } from './group-leases.ts';
import type { GroupOffsetLeasesDeps } from './group-leases.ts';
import { HttpGroupConsumer } from './group-takes.ts';
import type { HttpGroupConsumerDeps } from './group-takes.ts';
import { HttpQueueWorker } from './job-takes.ts';
import type { HttpQueueWorkerDeps } from './job-takes.ts';
import { RecordPager } from './pages.ts';
import type { RecordPagerDeps } from './pages.ts';
import { TopicPurger } from './purges.ts';
import type { TopicPurgerDeps } from './purges.ts';
import { SchemaRecordCodec } from './record-codec.ts';
import type { SchemaRecordCodecDeps } from './record-codec.ts';

export interface StatelessServices {
  readonly recordCodec: SchemaRecordCodec;
  readonly pages: RecordPager;
  readonly purges: TopicPurger;
  readonly keyedSends: IdempotentSends;
  readonly groupTakes: HttpGroupConsumer;
  readonly jobTakes: HttpQueueWorker;
}

type Deps = Pick<StatelessServices, 'keyedSends'> &
  GroupOffsetLeasesDeps &
  HttpGroupConsumerDeps &
  HttpQueueWorkerDeps &
  RecordPagerDeps &
  TopicPurgerDeps &
  SchemaRecordCodecDeps;

export function createStatelessServices(
  deps: Omit<Deps, 'pages' | 'leases' | 'recordCodec'>,
): StatelessServices & { readonly component: NodeComponent } {
  const recordCodec = new SchemaRecordCodec(deps);
  const pages = new RecordPager({ ...deps, recordCodec });
  const leases = new GroupOffsetLeases(deps);
  const jobTakes = new HttpQueueWorker({ ...deps, recordCodec });
  const stop = (): void => {
    jobTakes.stop();
    leases.stop();
  };
  return {
    recordCodec,
    pages,
    purges: new TopicPurger({ ...deps, pages }),
    jobTakes,
    keyedSends: deps.keyedSends,
    groupTakes: new HttpGroupConsumer({ ...deps, pages, leases }),
    component: { name: 'services without a connection', stop },
  };
}
