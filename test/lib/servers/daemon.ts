import { LineProcess } from '../line-process.ts';
import { until } from '../wait.ts';

export type Daemon = Awaited<ReturnType<typeof startDaemon>>;

/** A server that is started, and can be killed and started again. It is up when it has printed `ready`. */
export async function startDaemon(
  [program, ...args]: readonly string[],
  ready: string,
  { sharesSession = false } = {},
) {
  let child: LineProcess;
  const daemon = {
    async start() {
      let [output, isReady, hasEnded] = ['', false, false];
      const onLine = (line: string) => {
        isReady ||= line.includes(ready);
        output = `${output}\n${line}`.slice(-3_000);
      };
      child = new LineProcess(program, args, { onLine, onErrors: onLine, sharesSession });
      void child.ended().then(() => (hasEnded = true));
      await until(program, () => isReady || hasEnded, { deadlineMs: 300_000, state: () => output });
      if (!isReady) throw new Error(`${program} has ended: ${output}`);
    },
    pid: () => child.pid,
    signal: (signal: NodeJS.Signals) => child.signal(signal),
    kill: () => (child.signal('SIGKILL'), child.ended()),
    crash: (): Promise<void> => daemon.kill().then(() => daemon.start()),
  };
  await daemon.start();
  return daemon;
}
