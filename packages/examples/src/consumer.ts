/** Entry point of the consumer service. */
import { runExampleConsumerService } from './consumer-service.ts';
import { runService } from './service.ts';

await runService('consumer', ({ relevo, settings, signal }) =>
  runExampleConsumerService(relevo, {
    topic: settings.TOPIC,
    group: settings.GROUP,
    print: (line) => console.log(line),
    signal,
  }),
);
