import { RpcError } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';

/** A client's ports, on which calls to the schema registry do not arrive while `isAway`. All other calls do. */
export function withRegistryOutage<Given extends Pick<InjectableIoPorts, 'transport'>>(
  ports: Given,
  isAway: () => boolean,
): Given {
  const dial: InjectableIoPorts['transport']['dial'] = (...target) => {
    const channel = ports.transport.dial(...target);
    const call = channel.call.bind(channel);
    channel.call = (method, ...rest) =>
      method.path.includes('.Schemas/') && isAway()
        ? Promise.reject(new RpcError('UNAVAILABLE', 'the connection broke'))
        : call(method, ...rest);
    return channel;
  };
  return { ...ports, transport: { dial } };
}
