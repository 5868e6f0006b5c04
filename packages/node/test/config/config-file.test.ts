import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { readNodeConfig } from '#compiled/config/config-file';
import { environmentVariableOf, type NodeConfig } from '#compiled/config/node-config';
import { parseSecretFile } from '#compiled/security/cluster-secret';

let directory = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'relevo-config-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

function configure(logDir: string): string {
  const file = join(directory, 'broker-1.yaml');
  const voters = 'controller.quorum.voters: "1@127.0.0.1:9093"';
  writeFileSync(
    file,
    `cluster.id: "one"\nnode.id: 1\n${voters}\nlog.dir: ${JSON.stringify(logDir)}\n`,
  );
  return file;
}

function withData(name: string): string {
  const path = join(directory, name);
  mkdirSync(path, { recursive: true });
  writeFileSync(join(path, 'meta.properties'), '');
  return path;
}

function read(file: string): { logDir: string; warnings: string[] } {
  const warnings: string[] = [];
  const config = readNodeConfig(file, { environment: { HOME: '/home/ann' } }, (one) =>
    warnings.push(one),
  );
  return { logDir: config['log.dir'], warnings };
}

describe('a path in the configuration', () => {
  test('in the file is relative to the file, unless it is absolute', () => {
    const file = configure('broker-1');
    expect(readNodeConfig(file, {})['log.dir']).toBe(join(directory, 'broker-1'));
    expect(readNodeConfig(relative('', file), {})['log.dir']).toBe(join(directory, 'broker-1'));
    expect(readNodeConfig(configure('/srv/broker-1'), {})['log.dir']).toBe('/srv/broker-1');
  });

  test('in the environment or in a flag is taken as it is', () => {
    const file = configure('broker-1');
    expect(readNodeConfig(file, { flags: { 'log.dir': 'x' } })['log.dir']).toBe('x');
    expect(readNodeConfig(file, { environment: { RELEVO_LOG_DIR: 'y' } })['log.dir']).toBe('y');
  });

  test('in the file is taken from the working directory, with a warning, if only that has data', () => {
    const here = withData('here');
    const logDir = relative('', here);
    // Deep enough that the relative path resolves to another place from the file.
    const deep = join(directory, 'a/b/c/d/e/f/g/h');
    mkdirSync(deep, { recursive: true });
    const file = join(deep, 'broker-1.yaml');
    renameSync(configure(logDir), file);
    expect(read(file)).toEqual({
      logDir: here,
      warnings: [expect.stringContaining(`using ${here}, relative to the working directory`)],
    });
    const beside = withData(relative(directory, join(deep, logDir)));
    expect(read(file)).toEqual({ logDir: beside, warnings: [] });
  });

  test.each(['~/x', '${HOME}/x', '$HOME/x', '%HOME%/x'])('%s is in the home directory', (path) => {
    expect(read(configure(path))).toEqual({ logDir: '/home/ann/x', warnings: [] });
    const sources = {
      environment: { HOME: '/home/ann', RELEVO_CLUSTER_SECRET_FILE: path },
      flags: { 'log.dir': path },
    };
    expect(readNodeConfig(configure('data'), sources)).toMatchObject({
      'log.dir': '/home/ann/x',
      'cluster.secret.file': '/home/ann/x',
    });
  });

  test.each([
    ['${DATA}/x', 'the variable DATA is not set'],
    ['~bob/x', "another user's home directory"],
    ['/a,/b', 'a node has one data directory'],
    ['one,two', 'a node has one data directory'],
    ['“/srv/data”', 'typographic quotes'],
  ])('%s is refused', (path, message) => {
    expect(() => read(configure(path))).toThrow(message);
  });

  test.each([
    ['~/x', 1],
    ['${DATA}/x', 1],
    ['a,/b', 0],
    ['“data”', 0],
  ])('%s keeps the data that an earlier version has put there', (path, warnings) => {
    const used = withData(path);
    expect(read(configure(path))).toMatchObject({ logDir: used, warnings: { length: warnings } });
  });
});

describe('a configuration file', () => {
  const text =
    'cluster.id: shop\nnode.id: 1\ncontroller.quorum.voters: 1@127.0.0.1:9093\nlog.dir: data\n';
  const saved = (content: string | Uint8Array): NodeConfig => {
    writeFileSync(join(directory, 'saved'), content);
    return readNodeConfig(join(directory, 'saved'), {});
  };

  test.each([
    ['a byte order mark', Buffer.from(`\uFEFF${text}`)],
    ['UTF-16 and CRLF', Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`, 'utf16le')],
    ['big-endian UTF-16', Buffer.from(`\uFEFF${text}`, 'utf16le').swap16()],
    ['document marks', Buffer.from(`---\n${text}---\n# the end\n`)],
    ['a comment in Latin-1', Buffer.from(`# Zürich\n${text}`, 'latin1')],
  ])('with %s is read like a clean one', (_, bytes) => {
    expect(saved(bytes)).toEqual(saved(text));
  });

  test('in UTF-16 without a mark is refused', () => {
    expect(() => saved(Buffer.from(text, 'utf16le'))).toThrow('save it as UTF-8');
  });

  test.each([
    ['log.retention.ms', '7d', 604_800_000],
    ['log.retention.ms', '604,800,000', 604_800_000],
    ['log.retention.ms', '60.0', 60],
    ['offsets.retention.minutes', '1w', 10_080],
    ['log.retention.bytes', '1GB', 1e9],
    ['log.cleaner.dedupe.buffer.size', '64 MiB', 2 ** 26],
    ['log.pretty', 'Yes', true],
    ['log.level', 'WARN', 'warn'],
  ])('may say %s: %s, and so may the environment', (key, value, meant) => {
    expect(saved(`${text}${key}: ${value}`)).toMatchObject({ [key]: meant });
    const environment = { [environmentVariableOf(key)]: value };
    expect(readNodeConfig(configure('data'), { environment })).toMatchObject({ [key]: meant });
  });

  test.each([
    ['log.retention.ms: 60.000', '("60.000"): 60.000 is ambiguous: write 60000 or 60'],
    ['log.level:\u00A0warn\nlog.pretty: true', 'no-break spaces'],
    ['log.retention.ms=5', 'write "log.retention.ms: VALUE"'],
    ['---\nlog.level: warn', 'remove the --- between them'],
    ['max.connections: 10.000', 'write 10000 or 10'],
    ['log.retention.bytes: 1G', 'write 1GB for powers of 1000, or 1GiB'],
    ['log.retention.bytes: 7d', 'or a size such as'],
    ['offsets.retention.minutes: 90s', 'must be a whole number'],
  ])('must not say %s', (line, message) => {
    expect(() => saved(text + line)).toThrow(message);
  });

  test("in Kafka's format is refused, with YAML that has the same settings", () => {
    const properties = [
      ...['# Kafka', 'process.roles=broker,controller', 'node.id=1', 'log.dirs="kafka-logs"'],
      ...['controller.quorum.voters=1@localhost:23293', 'log.retention.hours = 24'],
      'ssl.keystore.password=hunter2',
      ...['listeners=PLAINTEXT://:23292,\\', '  CONTROLLER://:23293', 'ssl.key.password=hunter2'],
    ].join('\r\n');
    let message = '';
    try {
      saved(properties);
    } catch (error) {
      message = String(error);
    }
    const [reason, yaml = ''] = message.split('\n\n');
    expect(reason).toContain("is in Kafka's format");
    expect(yaml).toMatch(/^# Relevo has no ssl.keystore.password$/m);
    expect(yaml).not.toContain('hunter2');
    expect(saved(yaml)).toMatchObject({
      'node.id': 1,
      'log.dir': join(directory, 'kafka-logs'),
      'log.retention.ms': 86_400_000,
      'listener.grpc': [{ address: 'localhost:23293' }],
      'listener.kafka': [{ listener: 'PLAINTEXT', address: '0.0.0.0:23292' }],
    });
  });
});

describe('a secret file', () => {
  const secret = 'a'.repeat(40);
  const secrets = (bytes: Uint8Array, warnings: string[] = []): string[] =>
    parseSecretFile(bytes, 'secret', (warning) => warnings.push(warning)).map((one) =>
      Buffer.from(one).toString(),
    );

  test.each(['utf8', 'utf16le'] as const)(
    'that Windows has saved as %s has the same secret',
    (encoding) => {
      expect(secrets(Buffer.from(`\uFEFF${secret}\r\n`, encoding))).toEqual([secret]);
    },
  );

  test('that was valid as UTF-8 keeps its meaning', () => {
    const warnings: string[] = [];
    const bytes = Buffer.from(`\uFEFF${secret}`, 'utf16le');
    expect(secrets(bytes, warnings)).toEqual([bytes.toString()]);
    expect(warnings).toEqual([expect.stringContaining('looks like UTF-16')]);
  });
});

test.each(['=123456', ': 123456', ': @123456', ': *123456'])(
  'a mistake does not show the password: ssl.key.password%s',
  (rest) => {
    const file = join(directory, 'with-password');
    writeFileSync(file, `ssl.key.password${rest}\n`);
    expect(() => readNodeConfig(file, {})).toThrow(/^(?!.*123456).*(hidden|single quotes)/s);
  },
);
