/** Creates the services behind the HTTP API's inspection features, such as record search and traffic statistics. */
import { ClusterActivity } from './cluster-activity.ts';
import type { ClusterActivityDeps } from './cluster-activity.ts';
import { DeadLetterCounts } from './dead-letter-counts.ts';
import { DeadLetterReader } from './dead-letter-reader.ts';
import { RecordOutcomes } from './record-outcomes.ts';
import type { RecordOutcomesDeps } from './record-outcomes.ts';
import { GroupChanges, type GroupChangesDeps } from './group-changes.ts';
import { JobRetries } from './job-retries.ts';
import type { JobRetriesDeps } from './job-retries.ts';
import { NewestRecords } from './newest-records.ts';
import type { NewestRecordsDeps } from './newest-records.ts';
import { ClusterOverview } from './cluster-overview.ts';
import type { ClusterOverviewDeps } from './cluster-overview.ts';
import { RedriveService } from './redrives.ts';
import type { RedriveServiceDeps } from './redrives.ts';
import { RecordScanner } from './record-scanner.ts';
import type { RecordScannerDeps } from './record-scanner.ts';
import { RecordSearch } from './search.ts';
import type { RecordSearchDeps } from './search.ts';
import { TopicConsumers, type TopicConsumersDeps } from './topic-consumers.ts';

export interface InspectionServices {
  readonly activity: ClusterActivity;
  readonly overview: ClusterOverview;
  readonly newestRecords: NewestRecords;
  readonly search: RecordSearch;
  readonly deadLetters: DeadLetterReader;
  readonly deadLetterCounts: DeadLetterCounts;
  readonly scanner: RecordScanner;
  readonly redrives: RedriveService;
  readonly jobRetries: JobRetries;
  readonly fates: RecordOutcomes;
  readonly groupChanges: GroupChanges;
  readonly topicConsumers: TopicConsumers;
}

type Deps = ClusterActivityDeps &
  RecordOutcomesDeps &
  GroupChangesDeps &
  JobRetriesDeps &
  NewestRecordsDeps &
  ClusterOverviewDeps &
  RedriveServiceDeps &
  RecordScannerDeps &
  RecordSearchDeps &
  TopicConsumersDeps;

export function createInspectionServices(
  below: Omit<Deps, keyof InspectionServices>,
): InspectionServices {
  const deps = {
    ...below,
    scanner: new RecordScanner(below),
    overview: new ClusterOverview(below),
  };
  const deadLetters = new DeadLetterReader(deps);
  const redrives = new RedriveService(deps);
  return {
    activity: new ClusterActivity(deps),
    overview: deps.overview,
    newestRecords: new NewestRecords(deps),
    topicConsumers: new TopicConsumers(deps),
    search: new RecordSearch(deps),
    deadLetters,
    deadLetterCounts: new DeadLetterCounts(deps),
    scanner: deps.scanner,
    redrives,
    groupChanges: new GroupChanges(deps),
    jobRetries: new JobRetries({ ...deps, redrives }),
    fates: new RecordOutcomes({ ...deps, deadLetters }),
  };
}
