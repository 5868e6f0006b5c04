/** What the configuration of a node asks of its machine: secrets from files, ports with TLS, and HTTP. */
import { readFileSync, statSync } from 'node:fs';
import { messageOf } from '@relevo/base/errors';
import { savedText } from '@relevo/base/saved-text';
import { readConsoleFiles } from '@relevo/runtime/console-files';
import { startHttpServer, type HttpServer } from '@relevo/runtime/http-server';
import type { NetworkOptions } from '@relevo/runtime/network';
import type { ProcessPorts } from '@relevo/runtime/ports';
import {
  clientListeners,
  httpListenerName,
  mechanismsOf,
  securityOf,
} from './config/listener-security.ts';
import type { NodeConfig } from './config/node-config.ts';
import type { Node, NodeDeps } from './node-types.ts';
import { SecretError, checkSecretMode, secretsIn } from './security/cluster-secret.ts';

/** Throws a SecretError. */
export function readSecrets(
  config: NodeConfig,
  warn: (warning: string) => void,
): Pick<NodeDeps, 'clusterSecrets' | 'adminPassword'> {
  const secrets = readSecret(config, 'cluster.secret.file');
  const password = readSecret(config, 'sasl.admin.password.file');
  const adminPassword = password && savedText(password).trim();
  if (adminPassword !== undefined && !/^\P{Cc}+$/u.test(adminPassword)) {
    throw new SecretError(
      `${config['sasl.admin.password.file']} must have one line, with the password`,
    );
  }
  return {
    clusterSecrets: secrets ? secretsIn(secrets, config['cluster.secret.file'], warn) : [],
    adminPassword,
  };
}

function readSecret(
  config: NodeConfig,
  key: 'cluster.secret.file' | 'sasl.admin.password.file',
): Buffer | undefined {
  const file = config[key];
  if (file === '') return undefined;
  let mode: number;
  let bytes: Buffer;
  try {
    ({ mode } = statSync(file));
    bytes = readFileSync(file);
  } catch (error) {
    throw new SecretError(`${key} cannot be read: ${messageOf(error)}`);
  }
  // Windows has access lists instead, and reports every writable file as 0666.
  if (process.platform !== 'win32')
    checkSecretMode(mode, file, key === 'cluster.secret.file' ? undefined : 'a password');
  return bytes;
}

export const networkOptions = (config: NodeConfig): NetworkOptions => ({
  sharedAddress: config['listener.any'] === 'none' ? undefined : config['listener.any'],
  trustedProxies: config['proxy.trusted.addresses'],
  tls: tlsOptions(config),
  jwt: mechanismsOf(config).includes('OAUTHBEARER')
    ? {
        jwksUrl: config['sasl.oauthbearer.jwks.endpoint.url'],
        refreshMs: config['sasl.oauthbearer.jwks.endpoint.refresh.ms'],
        issuer: config['sasl.oauthbearer.expected.issuer'],
        audience: config['sasl.oauthbearer.expected.audience'],
      }
    : undefined,
});

function tlsOptions(config: NodeConfig): NetworkOptions['tls'] {
  const { 'ssl.certificate.location': certificate, 'security.transition': transition } = config;
  if (certificate === '') return undefined;
  const name = httpListenerName(config);
  const http = { listener: name, address: config['listener.http'], ...securityOf(config, name) };
  const ofNodes = config['cluster.node.subjects'] === '' ? [] : config['cluster.listener.names'];
  return {
    files: {
      certificate,
      key: config['ssl.key.location'] || certificate,
      ca: config['ssl.ca.location'],
    },
    listeners: [...clientListeners(config), http]
      .filter(({ hasTls }) => hasTls)
      .map(({ listener, address, login }) => ({
        address,
        asksForCertificate: login === 'certificate' || ofNodes.includes(listener),
        isOptional: transition !== 'none',
      })),
    isDialed:
      transition !== 'accept' && securityOf(config, config['inter.broker.listener.name']).hasTls,
  };
}

/** Call it when the node has started. */
export function serveHttp(
  config: NodeConfig,
  ports: Pick<ProcessPorts, 'metrics' | 'listenPorts'>,
  node: Node,
): Promise<HttpServer> | undefined {
  const listener = config['listener.http'];
  if (listener === 'none') return undefined;
  const colon = listener.lastIndexOf(':');
  const door = node.httpDoor();
  return startHttpServer({
    host: listener.slice(0, colon).replace(/^\[|\]$/g, ''),
    port: Number(listener.slice(colon + 1)),
    metrics: ports.metrics,
    shared: ports.listenPorts.at(listener),
    admit: (origin, authorization) => node.admitMonitor(origin, authorization),
    others: door && (() => door(readConsoleFiles())),
    unhealthy: () => node.unhealthy(),
    unready: () => node.unready(),
    warnings: () => node.warnings(),
  });
}
