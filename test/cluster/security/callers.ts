/** Callers without the SDK. */
import type { ConnectionOptions } from 'node:tls';
import { GrpcDialer } from '@relevo/runtime/grpc-dialer';
import { tlsConnect } from '@relevo/runtime/tls-connect';
import { onTestFinished } from 'vitest';

export const ONE_BROKER = { 'default.replication.factor': 1, 'min.insync.replicas': 1 };

export const basic = (user: string, password: string) =>
  `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;

/** It is closed when the test ends. */
export function channelTo(address: string, tls?: ConnectionOptions, authorization?: string) {
  const login = () => () => Promise.resolve(authorization);
  const channel = new GrpcDialer({ tls: tls && tlsConnect(tls), login }).dial(address);
  onTestFinished(() => channel.close());
  return channel;
}

/** Events for a stream, which keep what arrives. */
export function recorder() {
  const messages = [];
  let onEnd;
  const ended = new Promise((resolve) => (onEnd = resolve));
  return { messages, ended, onEnd, onMessage: (message) => void messages.push(message) };
}
