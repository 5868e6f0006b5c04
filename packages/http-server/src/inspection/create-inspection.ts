/** Creates the services behind the HTTP API's inspection features, such as record search and traffic statistics. */
import { ClusterActivity } from './cluster-activity.ts';
import type { ClusterActivityDeps } from './cluster-activity.ts';
import { DeadLetterCounts } from './dead-letter-counts.ts';
import { DeadLetterReader } from './dead-letter-reader.ts';
import { RecordOutcomeTracer } from './record-outcome-tracer.ts';
import type { RecordOutcomeTracerDeps } from './record-outcome-tracer.ts';
import {
  GroupResetAndDeleteService,
  type GroupResetAndDeleteServiceDeps,
} from './group-reset-and-delete-service.ts';
import { JobRetries } from './job-retries.ts';
import type { JobRetriesDeps } from './job-retries.ts';
import { NewestFirstRecordPager } from './newest-first-record-pager.ts';
import type { NewestFirstRecordPagerDeps } from './newest-first-record-pager.ts';
import { BrokerStatsCollector } from './broker-stats-collector.ts';
import type { BrokerStatsCollectorDeps } from './broker-stats-collector.ts';
import { QueueInspector, type QueueInspectorDeps } from './queue-inspector.ts';
import { RedriveService } from './redrives.ts';
import type { RedriveServiceDeps } from './redrives.ts';
import { ThrottledPartitionScanner } from './throttled-partition-scanner.ts';
import type { ThrottledPartitionScannerDeps } from './throttled-partition-scanner.ts';
import { RecordSearch } from './search.ts';
import type { RecordSearchDeps } from './search.ts';
import { TopicConsumerFinder, type TopicConsumerFinderDeps } from './topic-consumer-finder.ts';

export interface InspectionServices {
  readonly activity: ClusterActivity;
  readonly overview: BrokerStatsCollector;
  readonly newestRecords: NewestFirstRecordPager;
  readonly search: RecordSearch;
  readonly deadLetters: DeadLetterReader;
  readonly deadLetterCounts: DeadLetterCounts;
  readonly scanner: ThrottledPartitionScanner;
  readonly redrives: RedriveService;
  readonly jobRetries: JobRetries;
  readonly queueInspector: QueueInspector;
  readonly fates: RecordOutcomeTracer;
  readonly groupChanges: GroupResetAndDeleteService;
  readonly topicConsumers: TopicConsumerFinder;
}

type Deps = ClusterActivityDeps &
  RecordOutcomeTracerDeps &
  GroupResetAndDeleteServiceDeps &
  JobRetriesDeps &
  NewestFirstRecordPagerDeps &
  BrokerStatsCollectorDeps &
  QueueInspectorDeps &
  RedriveServiceDeps &
  ThrottledPartitionScannerDeps &
  RecordSearchDeps &
  TopicConsumerFinderDeps;

export function createInspectionServices(
  below: Omit<Deps, keyof InspectionServices>,
): InspectionServices {
  const deps = {
    ...below,
    scanner: new ThrottledPartitionScanner(below),
    overview: new BrokerStatsCollector(below),
  };
  const deadLetters = new DeadLetterReader(deps);
  const redrives = new RedriveService(deps);
  return {
    activity: new ClusterActivity(deps),
    overview: deps.overview,
    newestRecords: new NewestFirstRecordPager(deps),
    topicConsumers: new TopicConsumerFinder(deps),
    search: new RecordSearch(deps),
    deadLetters,
    deadLetterCounts: new DeadLetterCounts(deps),
    scanner: deps.scanner,
    redrives,
    groupChanges: new GroupResetAndDeleteService(deps),
    jobRetries: new JobRetries({ ...deps, redrives }),
    queueInspector: new QueueInspector(deps),
    fates: new RecordOutcomeTracer({ ...deps, deadLetters }),
  };
}
