/** A stream to broker 0, as a caller without the SDK opens it. */
import type { Method, InjectableIoPorts } from '@relevo/base/ports';
import type { QueueWorld } from './queue-world.ts';

export async function call<Request, Response>(
  { world, cluster }: QueueWorld,
  method: Method<Request, Response, 'bidi'>,
  name = 'caller',
) {
  const process = world.process(name);
  const { transport } = await new Promise<InjectableIoPorts>((resolve) => process.boot(resolve));
  const responses: Response[] = [];
  const ends: string[] = [];
  const stream = transport.dial(cluster.addresses[0] ?? '').open(method, {
    onMessage: (response) => responses.push(response),
    onEnd: (error) => ends.push(error === undefined ? 'ok' : (error.code ?? error.status)),
  });
  /** Returns what arrives within two seconds. */
  const say = async (request: Request): Promise<Response[]> => {
    stream.send(request);
    await world.sleep(2000);
    return responses.splice(0);
  };
  return { process, stream, say, responses, ends };
}
