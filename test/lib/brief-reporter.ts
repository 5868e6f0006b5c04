/** Vitest's default reporter without a line for each file that passes. A terminal still shows the progress. */
import { DefaultReporter } from 'vitest/node';
import type { TestModule } from 'vitest/node';

export class BriefReporter extends DefaultReporter {
  protected override printTestModule(testModule: TestModule): void {
    if (testModule.state() !== 'passed') super.printTestModule(testModule);
  }
}
