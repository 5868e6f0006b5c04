import type { InjectableIoPorts, Transport } from '@relevo/base/ports';
import type { CompressionCodecs } from '@relevo/record/compression';

/** The clock, timers, network and other I/O that the SDK uses. Simulation tests replace them with fakes. */
export type ClientPorts = Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'random' | 'logger' | 'crc32c' | 'cryptography'
> & {
  readonly transport: Dialer;
  readonly codecs: CompressionCodecs;
  /** Detects whether an address is a Kafka or HTTP port rather than a gRPC port. */
  readonly otherProtocolAt?: (address: string) => Promise<'Kafka' | 'HTTP' | undefined>;
};

/** The part of the network transport that makes outgoing connections. */
export type Dialer = Pick<Transport, 'dial' | 'probe'>;
