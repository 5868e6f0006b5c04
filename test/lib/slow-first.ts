/** Starts the slowest files first, so that no worker ends long after the others. A fresh clone has no timings to go by. */
import { BaseSequencer } from 'vitest/node';
import type { TestSpecification } from 'vitest/node';

const SLOW =
  /\/(cluster\/\w+\/(testing|streams|groups|mirror-command)|rpc\/test\/codecs|cli\/test\/commands|interop\/(java|go|confluent-kafka|differential\/differential))\.test\.ts$/;

export class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => (SLOW.test(moduleId) ? 0 : 1);
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}
