/** Network addresses of the form `host:port` or `[IPv6 address]:port`. */
const HOST_PORT = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s/:[\]]+)):(\d{1,5})$/;
const PORT_MAX = 65_535;

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/**
 * Undefined if the text is not a valid address. Port 0 is valid: a listener then takes any free
 * port.
 */
export function parseHostPort(text: string): HostPort | undefined {
  const [, v6, name, digits] = HOST_PORT.exec(text) ?? [];
  const host = v6 ?? name;
  const port = Number(digits);
  return host === undefined || port > PORT_MAX ? undefined : { host, port };
}

/** Whether the host in `host:port` is a DNS name, as opposed to an IP address or `localhost`. */
export const hasHostName = (address: string): boolean =>
  !/^(localhost|[\d.]+|\[.*\]):\d+$/i.test(address);

/** Extracts `NAMESPACE.svc…` from a pod's address `POD.SERVICE.NAMESPACE.svc…:PORT`. Undefined for other forms. */
export const kubernetesDomainOf = (address: string): string | undefined =>
  /^[^.]+\.[^.]+\.([^.]+\.svc(?:\.[^:]*)?):\d+$/.exec(address)?.[1];
