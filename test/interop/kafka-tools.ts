/** Kafka's command-line tools, all in one JVM. */
import { join } from 'node:path';
import { KafkaCluster } from '../bench/kafka.ts';
import { LineProcess } from '../lib/line-process.ts';

/** They are started once, and each tool runs for a moment: a quick start counts more than speed. */
const JAVA_OPTIONS = ['-Xmx256m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];

/** Returns the reason if they cannot be installed. Rejects if our program does not compile with them. */
export async function startTools(): Promise<LineProcess | string> {
  let kafka: KafkaCluster;
  try {
    kafka = new KafkaCluster();
  } catch (error) {
    return String(error);
  }
  const program = join(import.meta.dirname, 'programs', 'KafkaTools.java');
  const classPath = await kafka.compile(program);
  return new LineProcess('java', [...JAVA_OPTIONS, '-cp', classPath, 'KafkaTools']);
}

export async function runTool(
  java: LineProcess,
  tool: string,
  args: readonly string[],
  input = '',
): Promise<{ readonly code: number; readonly printed: string }> {
  const name = `org.apache.kafka.tools.${tool}`;
  const words = [name, input, ...args].map((word) => Buffer.from(word).toString('base64'));
  const [code, printed = ''] = (await java.ask(words.join(' '))).split(' ');
  return { code: Number(code), printed: Buffer.from(printed, 'base64').toString() };
}
