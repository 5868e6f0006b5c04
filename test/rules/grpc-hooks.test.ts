/**
 * Each use of a private part of grpc-js can break with its next version. Those that exist are in one
 * file, and no further one is added. The lists here may only shrink.
 */
import { basename, join } from 'node:path';
import { SyntaxKind } from 'typescript/ast';
import type { Node } from 'typescript/ast';
import { expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { inUsersProject } from './compiler.ts';
import { readWorkspace } from './tidy-rules.ts';

const HOME = 'packages/runtime/src/grpc-internals.ts';

/** The ways past the compiler's checks of visibility, by the text of their nodes. */
const BYPASSES: Partial<Record<SyntaxKind, RegExp>> = {
  [SyntaxKind.AsExpression]: /(?<! as (const|unknown))$/,
  [SyntaxKind.BinaryExpression]: /^'\w+' in \S+$/,
  [SyntaxKind.ElementAccessExpression]: /(?<!process\.env)\['\w+'\]$/,
  [SyntaxKind.PropertyAccessExpression]: /^Reflect\.|^Object\.(assign|define)|\.prototype$/,
  [SyntaxKind.Identifier]: /^(_[a-z]\w+|experimental)$/,
  [SyntaxKind.StringLiteral]: /^'@grpc\/grpc-js\//,
};
/** The home describes the private parts with interfaces, so a new member of these is a hook too. */
const MEMBERS = new Set([SyntaxKind.PropertySignature, SyntaxKind.MethodSignature]);

/** Finds the bypasses in each file, and leaves out files that have none. */
function bypassesIn(files: readonly (readonly [string, string])[]): Record<string, string[]> {
  const sources = new Map(files.map(([path, text]) => [join(ROOT, path), text]));
  return inUsersProject(sources, ({ program }) => {
    const found: Record<string, string[]> = {};
    for (const [path, text] of sources) {
      const add = (code: string) => (found[basename(path)] ??= []).push(code);
      const visit = (node: Node): void => {
        const code = node.getText();
        if (BYPASSES[node.kind]?.test(code)) add(code.replaceAll(/\{[^]*\}/g, '{}'));
        if (path.endsWith(HOME) && MEMBERS.has(node.kind))
          add(`.${/\w+(?=[?:(])/.exec(code)?.[0]}`);
        node.forEachChild(visit);
      };
      program.getSourceFile(path)?.forEachChild(visit);
      text.match(/@ts-[\w-]+/g)?.forEach(add);
    }
    return found;
  });
}

test('grpc-js has no further private hook', () => {
  const users = [...readWorkspace(ROOT)].filter(
    ([path, text]) =>
      /^packages\/\w[^/]*\/src\/.*\.ts$/.test(path) &&
      /'@grpc\/grpc-js|grpc-internals(\.ts)?'/.test(text),
  );
  expect(bypassesIn(users), 'use the public API of grpc-js').toEqual({
    'grpc-internals.ts': [
      ...['server as unknown as {}', '.commonServerOptions'],
      ...['channel as unknown as {}', '.internalChannel'],
      ...['_isSecure', '_equals', '_createSecureConnector'],
      ...['.createRetryingCall', '.createLoadBalancingCall'],
      ...['call as unknown as {}', '.serializeMessage'],
      ...['.write', '.decoder', '.stream', '.http2Stream', '.sendMessageWithContext', '.callback'],
      ...['call as {}', '.child', "'decoder' in call", 'call as WireCall'],
      ...['server as unknown as {}', '.http2Servers'],
    ],
    // These casts reach nothing private.
    'grpc-channel.ts': ['this as ClientStream<unknown, unknown>'],
    'grpc-reflection.ts': ['{} as unknown as Server', "run as unknown as Handler['run']"],
    'grpc-status.ts': [
      'thrown as Partial<StatusObject>',
      'name as ErrorCode',
      "(grpcStatus[code] ?? 'UNKNOWN') as GrpcStatus",
    ],
  });
});

test('each way to a private part is found', () => {
  const hooks = [
    '(server as unknown as { sessions: object }).sessions;',
    "server['sessions'];",
    "if ('sessions' in server) server.sessions;",
    "Reflect.get(server, 'sessions');",
    'Object.assign(server, { started: true });',
    'Server.prototype.start = start;',
    'credentials._getSettings();',
    "import '@grpc/grpc-js/build/src/transport.js';",
    '// @ts-expect-error\nserver.sessions;',
  ].map((code, index) => [`hook-${index}.ts`, code] as const);
  const files = [...hooks, [HOME, 'interface WireCall { readonly sessions: object }'] as const];
  expect(Object.keys(bypassesIn(files))).toEqual(files.map(([path]) => basename(path)));
});
