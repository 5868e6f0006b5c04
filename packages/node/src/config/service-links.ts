/**
 * Kubernetes sets variables for every service of the namespace in each container, as Docker links did. For a
 * service named `relevo` they look like settings of ours: RELEVO_PORT=tcp://10.0.0.1:9093,
 * RELEVO_SERVICE_HOST=10.0.0.1, RELEVO_PORT_9093_TCP_ADDR=10.0.0.1; for `relevo-client` they begin with
 * RELEVO_CLIENT_.
 */
const HOST_OR_PORT = /^RELEVO_(?:\w+_)?SERVICE_(?:HOST|PORT(?:_\w+)?)$/;
const PART = /^RELEVO_(?:\w+_)?PORT_\d+_(?:TCP|UDP|SCTP)_(?:PROTO|PORT|ADDR)$/;
const URL_OF_PORT = /^RELEVO_(?:\w+_)?PORT(?:_\d+_(?:TCP|UDP|SCTP))?$/;
const IS_URL = /^(?:tcp|udp|sctp):\/\//;

/** Whether Kubernetes has set this variable for a service. */
export const isServiceLink = (name: string, value: string): boolean =>
  HOST_OR_PORT.test(name) || PART.test(name) || (URL_OF_PORT.test(name) && IS_URL.test(value));

/** Returns the sorted names of the `RELEVO_` variables that Kubernetes has set for services. */
export const serviceLinksIn = (
  environment: Readonly<Record<string, string | undefined>>,
): readonly string[] =>
  Object.entries(environment)
    .filter(([name, value]) => value !== undefined && isServiceLink(name, value))
    .map(([name]) => name)
    .sort();
