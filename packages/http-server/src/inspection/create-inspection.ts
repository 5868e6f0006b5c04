/** Creates the services behind the HTTP API's inspection features, such as record search and traffic statistics. */
import { Activity } from './activity.ts';
import type { ActivityDeps } from './activity.ts';
import { DeadLetterCounts } from './dead-letter-counts.ts';
import { DeadLetters } from './dead-letters.ts';
import { Fates } from './fates.ts';
import type { FatesDeps } from './fates.ts';
import { GroupChanges, type GroupChangesDeps } from './group-changes.ts';
import { JobRetries } from './job-retries.ts';
import type { JobRetriesDeps } from './job-retries.ts';
import { NewestRecords } from './newest-records.ts';
import type { NewestRecordsDeps } from './newest-records.ts';
import { Overview } from './overview.ts';
import type { OverviewDeps } from './overview.ts';
import { Redrives } from './redrives.ts';
import type { RedrivesDeps } from './redrives.ts';
import { Scanner } from './scanner.ts';
import type { ScannerDeps } from './scanner.ts';
import { Search } from './search.ts';
import type { SearchDeps } from './search.ts';
import { TopicConsumers, type TopicConsumersDeps } from './topic-consumers.ts';

export interface InspectionServices {
  readonly activity: Activity;
  readonly overview: Overview;
  readonly newestRecords: NewestRecords;
  readonly search: Search;
  readonly deadLetters: DeadLetters;
  readonly deadLetterCounts: DeadLetterCounts;
  readonly scanner: Scanner;
  readonly redrives: Redrives;
  readonly jobRetries: JobRetries;
  readonly fates: Fates;
  readonly groupChanges: GroupChanges;
  readonly topicConsumers: TopicConsumers;
}

type Deps = ActivityDeps &
  FatesDeps &
  GroupChangesDeps &
  JobRetriesDeps &
  NewestRecordsDeps &
  OverviewDeps &
  RedrivesDeps &
  ScannerDeps &
  SearchDeps &
  TopicConsumersDeps;

export function createInspection(below: Omit<Deps, keyof InspectionServices>): InspectionServices {
  const deps = { ...below, scanner: new Scanner(below), overview: new Overview(below) };
  const deadLetters = new DeadLetters(deps);
  const redrives = new Redrives(deps);
  return {
    activity: new Activity(deps),
    overview: deps.overview,
    newestRecords: new NewestRecords(deps),
    topicConsumers: new TopicConsumers(deps),
    search: new Search(deps),
    deadLetters,
    deadLetterCounts: new DeadLetterCounts(deps),
    scanner: deps.scanner,
    redrives,
    groupChanges: new GroupChanges(deps),
    jobRetries: new JobRetries({ ...deps, redrives }),
    fates: new Fates({ ...deps, deadLetters }),
  };
}
