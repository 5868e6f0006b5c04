/** A user's service with every entry point of the SDK, and streams. `program.mjs` is compiled from `../program.mts`. */
import { DurationSchema } from '@bufbuild/protobuf/wkt';
import { Relevo, defineTopic, serializers } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { jsonSchema } from '@relevo/client/json-schema';
import { protobuf } from '@relevo/client/protobuf';
import { streams } from '@relevo/streams';
import { refusal, roundTrip } from './program.mjs';

export async function serve() {
  const { BROKER, TOPIC } = process.env;
  const codecs = await roundTrip(BROKER, TOPIC);
  const relevo = await Relevo.connect({ bootstrap: BROKER });
  const find = async (topic, isWanted) => {
    for await (const { value } of relevo.consumer({ topics: [topic], from: 'earliest' }))
      if (isWanted(value)) return value;
    return undefined;
  };

  const typed = [];
  for (const [format, value] of [
    [
      avro({ type: 'record', name: 'Delay', fields: [{ name: 'nanos', type: 'int' }] }),
      { nanos: 1 },
    ],
    [jsonSchema({ type: 'object' }), { nanos: 2 }],
    [protobuf(DurationSchema), { nanos: 3 }],
  ]) {
    const topic = defineTopic(`${TOPIC}-${value.nanos}`, { value: format });
    await relevo.admin.createTopic({ topic, partitions: 1 });
    await relevo.producer().send({ topic, value });
    typed.push((await find(topic, () => true)).nanos);
  }

  const counts = `${TOPIC}-counts`;
  await relevo.admin.createTopic({ topic: counts, partitions: 1 });
  const app = streams({ id: TOPIC });
  app
    .stream(TOPIC, { value: serializers.string })
    .groupBy(() => 'all')
    .count('count')
    .to(counts);
  const [count] = await Promise.all([
    find(counts, (value) => Number(value) >= codecs.length).finally(() => void app.close()),
    app.run(relevo),
  ]);
  await relevo.close();
  return `result: ${[await refusal(), ...codecs, ...typed, count].join(' ')}`;
}
