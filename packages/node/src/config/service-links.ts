/**
 * Recognizes the environment variables that Kubernetes sets in each container for every Service of
 * the namespace. If a Service is named `relevo` or `relevo-…`, they could be mistaken for Relevo's
 * settings: for example RELEVO_PORT=tcp://10.0.0.1:9093 or RELEVO_SERVICE_HOST=10.0.0.1.
 */
const HOST_OR_PORT = /^RELEVO_(?:\w+_)?SERVICE_(?:HOST|PORT(?:_\w+)?)$/;
const PART = /^RELEVO_(?:\w+_)?PORT_\d+_(?:TCP|UDP|SCTP)_(?:PROTO|PORT|ADDR)$/;
const URL_OF_PORT = /^RELEVO_(?:\w+_)?PORT(?:_\d+_(?:TCP|UDP|SCTP))?$/;
const IS_URL = /^(?:tcp|udp|sctp):\/\//;

/** Whether this is an environment variable that Kubernetes sets for a Service, such as RELEVO_SERVICE_HOST. */
export const isKubernetesServiceVariable = (name: string, value: string): boolean =>
  HOST_OR_PORT.test(name) || PART.test(name) || (URL_OF_PORT.test(name) && IS_URL.test(value));

/** Returns the sorted names of the `RELEVO_` variables that Kubernetes has set for services. */
export const kubernetesServiceVariables = (
  environment: Readonly<Record<string, string | undefined>>,
): readonly string[] =>
  Object.entries(environment)
    .filter(([name, value]) => value !== undefined && isKubernetesServiceVariable(name, value))
    .map(([name]) => name)
    .sort();
