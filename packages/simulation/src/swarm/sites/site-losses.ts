/** The loss of a whole site, also in the middle of a command. */
import type { MirrorPhase } from '@relevo/controller/parts/mirrors';
import { crashAndRestart } from '../steps/process-faults.ts';
import type { SwarmContext } from '../steps/step-context.ts';
import type { SitePowerCutPlan } from '../swarm-plan.ts';

/** How long after a site's power cut the simulated operator aborts the running command. */
const NOTICE_MS = 1_000;

export interface SiteOutage {
  readonly site: SwarmContext;
  /** Starts the site's nodes again. */
  readonly end: () => Promise<unknown>;
}

export function cutSitePower(site: SwarmContext): SiteOutage {
  const { world, cluster } = site;
  world.note('fault', 'scenario', `${cluster.name} is lost`);
  let release: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  const crashes = cluster.members.map((id) =>
    crashAndRestart({ cluster, id, wait: () => released }, { unsynced: 'lose', silent: true }),
  );
  const end = (): Promise<unknown> => {
    release();
    return Promise.all(crashes);
  };
  return { site, end };
}

/** Runs a command, cuts a site's power meanwhile, and aborts the command. The site is still down afterwards. */
export async function interruptCommandWithSitePowerCut(
  loss: SitePowerCutPlan,
  sites: Readonly<Record<SitePowerCutPlan['site'], SwarmContext>>,
  command: (signal: AbortSignal) => Promise<unknown>,
): Promise<SiteOutage> {
  const { world, cluster } = sites.copy;
  const giveUp = new AbortController();
  const reached = new Promise<void>((resolve) => {
    if (loss.phase === undefined) resolve();
    else onMirrorPhase(cluster, (phase) => phase === loss.phase && resolve());
  });
  let when = 'during';
  const done = command(giveUp.signal).then(
    () => (when = 'just after'),
    (error: unknown) => error === giveUp.signal.reason || world.fail(error),
  );
  await Promise.race([reached, done]);
  await world.sleep(loss.atMs);
  world.count(`sites: the ${loss.site} is lost ${when} ${loss.command}`);
  const outage = cutSitePower(sites[loss.site]);
  await world.sleep(NOTICE_MS);
  giveUp.abort(new Error('the operator gives up'));
  await done;
  return outage;
}

/** Calls the listener whenever a mirrored topic of the cluster enters a phase. */
export function onMirrorPhase(
  cluster: SwarmContext['cluster'],
  listener: (phase: MirrorPhase) => void,
): void {
  let before = cluster.image.mirroredTopics;
  cluster.monitor.imageListeners.add(() => {
    for (const [id, { phase }] of cluster.image.mirroredTopics)
      if (before.get(id)?.phase !== phase) listener(phase);
    before = cluster.image.mirroredTopics;
  });
}
