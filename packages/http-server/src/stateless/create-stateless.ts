/** Creates the services for HTTP clients, which may send each request to a different broker. */
import type { NodeComponent } from '@relevo/node/component';
import type { IdempotentSends } from '@relevo/services/relay/idempotent-sends';
import { GroupOffsetLeases } from './group-leases.ts';
import type { GroupOffsetLeasesDeps } from './group-leases.ts';
import { HttpGroupConsumer } from './http-group-consumer.ts';
import type { HttpGroupConsumerDeps } from './http-group-consumer.ts';
import { HttpQueueWorker } from './http-queue-worker.ts';
import type { HttpQueueWorkerDeps } from './http-queue-worker.ts';
import { RecordPager } from './record-pager.ts';
import type { RecordPagerDeps } from './record-pager.ts';
import { TopicRecordsDeleter } from './topic-records-deleter.ts';
import type { TopicRecordsDeleterDeps } from './topic-records-deleter.ts';
import { SchemaRecordCodec } from './record-codec.ts';
import type { SchemaRecordCodecDeps } from './record-codec.ts';

export interface HttpConsumeServices {
  readonly recordCodec: SchemaRecordCodec;
  readonly pages: RecordPager;
  readonly purges: TopicRecordsDeleter;
  readonly keyedSends: IdempotentSends;
  readonly groupTakes: HttpGroupConsumer;
  readonly jobTakes: HttpQueueWorker;
}

type Deps = Pick<HttpConsumeServices, 'keyedSends'> &
  GroupOffsetLeasesDeps &
  HttpGroupConsumerDeps &
  HttpQueueWorkerDeps &
  RecordPagerDeps &
  TopicRecordsDeleterDeps &
  SchemaRecordCodecDeps;

export function createHttpConsumeServices(
  deps: Omit<Deps, 'pages' | 'leases' | 'recordCodec'>,
): HttpConsumeServices & { readonly component: NodeComponent } {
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
    purges: new TopicRecordsDeleter({ ...deps, pages }),
    jobTakes,
    keyedSends: deps.keyedSends,
    groupTakes: new HttpGroupConsumer({ ...deps, pages, leases }),
    component: { name: 'services without a connection', stop },
  };
}
