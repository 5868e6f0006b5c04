/**
 * The subnets in ACLs, such as `10.0.0.0/8` (KIP-1276). As in Kafka, a subnet includes its first and
 * last address, bits after the prefix are ignored, and an IPv6 subnet holds no IPv4 client.
 */
import { BlockList, SocketAddress, isIP } from 'node:net';

export type Subnet = (address: string) => boolean;

const IPV4 = /^((?:\d{1,3}\.){3}\d{1,3})\/(\d{1,2})$/;
const IPV6 = /^\[?([\d.a-f]*:[\d.:a-f]*)(?:%\d+)?\]?\/\+?(\d+)$/i;

/** Returns a test for the addresses in a subnet, or undefined if the text is no valid subnet. */
export function parseSubnet(text: string): Subnet | undefined {
  const [, padded = '', bits] = IPV4.exec(text) ?? IPV6.exec(text) ?? [];
  // Kafka reads `010` as ten, and Node.js refuses it.
  const network = padded.replaceAll(/\b0+(?=\w)/g, '');
  const version = isIP(network);
  if (version === 0 || Number(bits) > (version === 4 ? 32 : 128) || isMappedIpv4(network))
    return undefined;
  const family = version === 4 ? 'ipv4' : 'ipv6';
  const list = new BlockList();
  list.addSubnet(network, Number(bits), family);
  return (address) => isIP(address) === version && list.check(address, family);
}

/** Whether an address is like `::ffff:10.0.0.1`. No client has one, because brokers see it as `10.0.0.1`. */
export const isMappedIpv4 = (address: string): boolean =>
  isIP(address) === 6 &&
  /^::ffff:\d+\./.test(
    new SocketAddress({ address: address.replace(/%.*/, ''), family: 'ipv6' }).address,
  );
