import { SILENT_LOGGER } from '@relevo/base/ports';
import type { Transport } from '@relevo/base/ports';
import { NodeTimers } from '@relevo/runtime/clock';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { transportContract } from '../../base/test/transport-contract.ts';
import type { TransportWorld } from '../../base/test/transport-contract.ts';
import { unusedAddress } from './transport-peer.ts';

/** Closes everything that was opened through it. */
class TidyTransport extends GrpcTransport {
  readonly #opened: (() => unknown)[] = [];

  override dial(address: string): ReturnType<Transport['dial']> {
    const channel = super.dial(address);
    this.#opened.push(() => channel.close());
    return channel;
  }

  override async listen(
    ...parameters: Parameters<Transport['listen']>
  ): ReturnType<GrpcTransport['listen']> {
    const listener = await super.listen(...parameters);
    this.#opened.push(() => listener.close(0));
    return listener;
  }

  async dispose(): Promise<void> {
    await Promise.all(this.#opened.map((close) => close()));
  }
}

async function makeWorld(): Promise<TransportWorld> {
  const server = new TidyTransport({ logger: SILENT_LOGGER });
  const client = new TidyTransport({ logger: SILENT_LOGGER });
  return {
    server,
    client,
    timers: new NodeTimers(),
    listenAddress: '127.0.0.1:0',
    unusedAddress: await unusedAddress(),
    run: (scenario) => scenario(),
    dispose: async () => {
      await client.dispose();
      await server.dispose();
    },
  };
}

transportContract('gRPC transport', makeWorld);
