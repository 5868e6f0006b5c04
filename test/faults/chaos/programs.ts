/** The commands that run `programs/`. Other clients are installed in the same way as for `test/interop`. */
import { join } from 'node:path';
import { kafkaClassPath } from '../../bench/kafka.ts';
import { CONFLUENT_KAFKA_PACKAGE } from '../../interop/clients.ts';
import { QUICK_JAVA, fromMaven, fromPypi, installed } from '../../interop/install.ts';
import type { Command, Installation } from '../../interop/install.ts';
import { compiledProgram } from '../../lib/compiled-program.ts';

const pathOf = (program: string): string => join(import.meta.dirname, 'programs', program);

export const withSdk = (program: string): Command => [
  process.execPath,
  compiledProgram(pathOf(program)),
];

export const withJava = (program: string): Command =>
  commandOf(program, fromMaven(pathOf(program)));

export const withLibrdkafka = (program: string): Command =>
  commandOf(program, fromPypi(pathOf(program), CONFLUENT_KAFKA_PACKAGE));

export const kafkaTool = (name: string): Command => [
  ...QUICK_JAVA,
  '-cp',
  kafkaClassPath(),
  `org.apache.kafka.tools.${name}`,
];

function commandOf(program: string, installation: Installation): Command {
  const found = installed(`chaos-${program}`, installation);
  if ('missing' in found) throw new Error(`cannot run ${program}: ${found.missing}`);
  return found.command;
}
