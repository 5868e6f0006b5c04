/**
 * A folder in the store has one history (invariant B4). A copy of a cluster's disks, or a snapshot
 * of them, has the same folder but other metadata, and would take the original's objects for
 * garbage. So `check` must pass before each request that deletes, overwrites or marks.
 *
 * A controller that becomes active begins a tenure with a random id. For each entry, it commits the
 * tenure's next serial, and only then writes it to the folder. So no crash or late request leaves an
 * entry that the metadata lacks: such an entry is a rival's. The controller looks for rivals every
 * `lookMs`, and answers one with an entry. This needs no conditional writes.
 *
 *     state     event                                                      next
 *     any       a tenure begins                                            waiting
 *     waiting   a running original would have answered by now              proven
 *     any       a sign of a rival (`disputes.ts`)                          disputed
 *     any       an entry with a higher claim                               ousted
 *     disputed  an operator raises the claim, as is also possible if ousted  waiting
 *
 * A stopped original cannot answer. It is protected by the entries that it wrote before it relied on
 * an upload (`record`), and by the addresses in its last tenure. When it returns, a copy may have
 * deleted its other uploads, and may not have stopped yet, so its points wait (`checkMayAddPoints`).
 */
import { archiveUnavailableError } from '@relevo/archive/archive-object-store-client';
import type { ArchiveObjectStoreClient } from '@relevo/archive/archive-object-store-client';
import { highestClaim, historyEntryKey, listHistory } from '@relevo/archive/history';
import type { HistoryEntry } from '@relevo/archive/history';
import { parseHeartbeatKey, randomHex } from '@relevo/archive/keys';
import { RestorePointCatalog } from '@relevo/archive/restore-point-catalog';
import { defined } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import { Semaphore } from '@relevo/base/semaphore';
import { sleep } from '@relevo/base/sleep';
import { supportsFolderHistory } from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import type { FolderTenure } from '@relevo/controller/parts/archive';
import { ownAddressOf } from '../config/node-config.ts';
import type { ArchiveControllerDeps } from './controller-deps.ts';
import { ArchiveTasks } from './archive-tasks.ts';
import {
  claimOf,
  configuredAddresses,
  hasMoved,
  disputeText,
  findTraces,
  isOwnEntry,
  oustedText,
  signsOfRivals,
} from './disputes.ts';
import type { DisputeDeps, Traces } from './disputes.ts';

const LOOK_MAX_MS = 30_000;
/** An original that runs version 0.5 never answers, so the first tenure of a folder waits for its heartbeat. */
const LEGACY_LOOK_MAX_MS = 300_000;
/** A new tenure waits for this many looks of the one before. A look also stays valid for this long. */
const LOOKS_TO_ANSWER = 2;

/** What this process knows of the tenure that it has begun. Times are on the monotonic clock. */
interface OwnTenure {
  readonly id: string;
  /** How often the controllers before it have promised to look. */
  readonly formerLookMs: number;
  /** When any of them would have answered the tenure's first entry. */
  answeredMs?: number;
  written?: { readonly atMs: number; readonly isDisputed: boolean; readonly image: ClusterImage };
}

/** The result of a look into the folder. */
export interface FolderView extends Traces {
  readonly generation: string;
  /** The id of the last tenure then. A view says nothing about a later one. */
  readonly tenure: string | undefined;
  readonly beganMs: number;
  readonly tracedMs: number;
  readonly state: 'waiting' | 'proven' | 'disputed' | 'ousted';
  /** Why nothing is deleted, and what to do. Empty unless the state is disputed or ousted. */
  readonly dispute: string;
  readonly entries: readonly HistoryEntry[];
  /** When this tenure first saw an entry of another cluster, while there is one. */
  readonly metMs: number | undefined;
  /** Whether that cluster may not know of this one yet, and so may take new objects for garbage. */
  readonly isExposed: boolean;
}

export class FolderHistory {
  readonly tasks: ArchiveTasks;
  /** The client whose deletions, overwrites and markers pass `check`. No other client makes any. */
  readonly objects: ArchiveObjectStoreClient;
  readonly #deps: DisputeDeps;
  readonly #onRival: () => void;
  readonly #looks = new Semaphore(1);
  readonly #writes = new Semaphore(1);
  #own: OwnTenure | undefined;
  #last: FolderView | undefined;
  #pruned: FolderView | undefined;
  /** The folder that this process has created. Nobody was there before, so there is no wait. */
  #created = '';

  /** `onRival` is called when another cluster may have deleted objects of this one. */
  constructor(deps: ArchiveControllerDeps, onRival: () => void) {
    this.#onRival = onRival;
    this.objects = deps.objects.guardedBy(() => this.check());
    this.#deps = { ...deps, catalog: new RestorePointCatalog(deps.objects) };
    const look = {
      what: 'look for other clusters in the folder',
      isDue: () => deps.image().archive !== undefined && this.#nextLookInMs <= 0,
      run: () => this.look({ isThorough: false }),
      retryMaxMs: () => this.#lookMs,
    };
    const prune = {
      what: "shorten the folder's history",
      isDue: () => this.isProven && this.view !== this.#pruned,
      run: () => this.#prune(defined(this.view, 'a proven view')),
    };
    this.tasks = new ArchiveTasks([look, prune], deps);
  }

  /** The last look, if it was into the present folder and in the present tenure of this controller. */
  get view(): FolderView | undefined {
    const { controller, image } = this.#deps;
    const { archive, tenures } = image();
    const last = this.#last;
    const isCurrent =
      last?.generation === archive?.generation && last?.tenure === tenures.at(-1)?.id;
    return isCurrent && controller.isActive() ? last : undefined;
  }

  get isProven(): boolean {
    return this.view?.state === 'proven';
  }

  get isOusted(): boolean {
    return this.view?.state === 'ousted';
  }

  noteCreated(generation: string): void {
    this.#created = generation;
  }

  /** Rejects unless this cluster may delete, overwrite and mark in the store now. */
  async check(): Promise<void> {
    const { state, dispute } = await this.#viewWithin(LOOKS_TO_ANSWER * this.#lookMs);
    if (state === 'proven') return;
    throw archiveUnavailableError(
      dispute || 'a new controller is making sure that no other cluster uses the folder: try again',
    );
  }

  /** Looks at the whole folder, and waits out a new tenure. Rejects if there is a dispute. */
  async untilProven(): Promise<FolderView> {
    for (;;) {
      const view = await this.look({ isThorough: true });
      if (view.state === 'proven') return view;
      if (view.dispute !== '') throw archiveUnavailableError(view.dispute);
      await sleep(this.#deps.timers, Math.max(0, this.#nextLookInMs));
    }
  }

  /**
   * Makes sure that the folder has an entry from after all points and uploads that are committed so
   * far. A copy of the disks that lacks one of them then also lacks that entry, and deletes nothing.
   */
  async record(): Promise<void> {
    if (!supportsFolderHistory(this.#deps.image())) return;
    const { state, dispute } = await this.#viewWithin(Infinity);
    if (state === 'ousted') throw archiveUnavailableError(dispute);
    await this.#writeIfDue(this.view?.state === 'disputed');
  }

  /** Rejects while another cluster may delete the objects of a new point. */
  async checkMayAddPoints(): Promise<void> {
    const { state, dispute, isExposed } = await this.#viewWithin(LOOKS_TO_ANSWER * this.#lookMs);
    if (state === 'ousted') throw archiveUnavailableError(dispute);
    if (isExposed)
      throw archiveUnavailableError(
        'another cluster may still be deleting in the folder: try again in a minute',
      );
  }

  /** Overrules all rivals that `view` has seen, and removes their wrong markers. */
  async claim({ generation, entries, strays, heartbeats, marked }: FolderView): Promise<void> {
    const { objects, image, logger } = this.#deps;
    await this.#writes.run(() =>
      this.#write(false, {
        claim: Math.max(claimOf(image()), highestClaim(entries)) + 1,
        sinceMs: this.#nowOrLater([...heartbeats, ...strays.map(({ point }) => point)]),
        addresses: this.#addresses,
      }),
    );
    // The operator's word replaces the check: to remove a marker only makes the store keep more.
    const catalog = new RestorePointCatalog(objects.guardedBy(() => Promise.resolve()));
    for (const { id } of marked) await catalog.unmark(generation, id);
    logger.warn('an operator has given the folder in the store to this cluster', { generation });
    await this.look({ isThorough: true });
  }

  /** A thorough look also lists the points and markers. Others do that once for each heartbeat. */
  look({ isThorough }: { readonly isThorough: boolean }): Promise<FolderView> {
    return this.#looks.run(() => this.#look(isThorough));
  }

  async #viewWithin(ageMs: number): Promise<FolderView> {
    const recent = (): FolderView | undefined => {
      const { view } = this;
      return view && this.#deps.clock.monotonicMs() - view.beganMs < ageMs ? view : undefined;
    };
    return recent() ?? this.#looks.run(async () => recent() ?? this.#look(false));
  }

  async #look(isThorough: boolean): Promise<FolderView> {
    const { controller, catalog, objects, clock, image, logger } = this.#deps;
    await controller.confirmed();
    const { generation } = defined(image().archive, 'an opened archive');
    await catalog.checkRegistered(generation);
    const before = this.view;
    // Write before the listing: of two clusters that start at once, at least one then sees the other.
    if (supportsFolderHistory(image()) && before?.state !== 'ousted')
      await this.#writeIfDue(before?.state === 'disputed');
    const { tenures } = image();
    const beganMs = clock.monotonicMs();
    const entries = await listHistory(objects, generation);
    const traces =
      isThorough || before?.state !== 'proven' || beganMs - before.tracedMs >= this.#heartbeatMs
        ? { ...(await findTraces(this.#deps, generation, before?.strays ?? [])), tracedMs: beganMs }
        : before;
    // A deposed controller would take the entries of its successor for a rival's.
    await controller.confirmed();
    const now = image();
    if (now.archive?.generation !== generation || now.tenures.at(-1)?.id !== tenures.at(-1)?.id)
      throw archiveUnavailableError(
        'the folder or its controller has changed meanwhile: try again',
      );

    const claim = claimOf(now);
    const rival = entries.findLast((entry) => entry.claim >= claim && !isOwnEntry(now, entry));
    const signs = await signsOfRivals(this.#deps, traces, rival);
    let verdict: Pick<FolderView, 'state' | 'dispute'>;
    if (before?.state === 'ousted' || (rival?.claim ?? claim) > claim)
      verdict = { state: 'ousted', dispute: oustedText(generation) };
    else if (signs.length > 0)
      verdict = { state: 'disputed', dispute: disputeText(generation, signs) };
    else
      verdict = { state: this.#isAnswered(entries, beganMs) ? 'proven' : 'waiting', dispute: '' };
    const tenure = tenures.at(-1)?.id;
    const other = entries.findLast((entry) => !isOwnEntry(now, entry));
    const metMs = other && (before?.metMs ?? clock.monotonicMs());
    const isExposed =
      verdict.state !== 'proven' &&
      other?.isDisputed === false &&
      beganMs < (metMs ?? 0) + LOOKS_TO_ANSWER * this.#lookMs;
    const view = { ...traces, ...verdict, generation, tenure, beganMs, entries, metMs, isExposed };
    this.#last = view;
    const isNewDispute = view.dispute !== '' && view.state !== before?.state;
    if (isNewDispute)
      logger.error('the folder in the store has two histories', { why: view.dispute });
    if (isNewDispute || (before?.isExposed === true && !isExposed)) this.#onRival();
    if (view.state === 'disputed') await this.#answer(view, rival);
    return view;
  }

  /** Whether the latest entry is this tenure's, in a listing from after the wait for an answer. */
  #isAnswered(entries: readonly HistoryEntry[], listedMs: number): boolean {
    if (!supportsFolderHistory(this.#deps.image())) return true;
    const own = this.#tenure;
    if (own === undefined) return false;
    if (entries.at(-1)?.tenure === own.id) return listedMs >= (own.answeredMs ?? Infinity);
    // The entry is gone, perhaps by a lifecycle rule, so the next look writes another.
    delete own.written;
    return false;
  }

  /** Lets the rival know of the dispute. */
  async #answer(
    { generation, entries }: FolderView,
    rival: HistoryEntry | undefined,
  ): Promise<void> {
    const { image, random } = this.#deps;
    if (supportsFolderHistory(image())) return this.#writeIfDue(true);
    // The metadata cannot hold a tenure yet, but an upgraded copy must learn of this cluster. The
    // serial 0 belongs to no tenure, so the entry is foreign to all.
    if (rival === undefined || entries.some(({ serial }) => serial === 0)) return;
    const tenure = randomHex(random, 8);
    await this.#put(generation, { claim: rival.claim, serial: 0, tenure, isDisputed: true });
  }

  #writeIfDue(isDisputed: boolean): Promise<void> {
    const { clock, controller } = this.#deps;
    return this.#writes.run(async () => {
      // A broker can know of a commit before this node has applied it.
      const { pointers, points, tenures } = controller.speculativeImage();
      const written = this.#tenure?.written;
      const isDue =
        written?.isDisputed !== isDisputed ||
        clock.monotonicMs() - written.atMs >= this.#heartbeatMs ||
        // Any copy of a disputed cluster is disputed too, so more entries would only pile up.
        (!isDisputed &&
          (written.image.pointers !== pointers ||
            written.image.points !== points ||
            tenures.at(-1)?.lookMs !== this.#promisedLookMs));
      if (isDue) await this.#write(isDisputed);
    });
  }

  /** Commits the next serial, and writes its entry. A new `claim` begins a new tenure. */
  async #write(
    isDisputed: boolean,
    claim?: Pick<FolderTenure, 'claim' | 'sinceMs' | 'addresses'>,
  ): Promise<void> {
    const { controller, clock, random, settings } = this.#deps;
    await controller.confirmed();
    const image = controller.speculativeImage();
    const scope = defined(image.archive, 'an opened archive');
    const last = image.tenures.at(-1);
    const { lookMs: formerLookMs, sinceMs } = last ?? (await this.#prehistory(scope.generation));
    if (claim !== undefined || this.#own === undefined || this.#own.id !== last?.id)
      this.#own = { id: randomHex(random, 8), formerLookMs };
    const own = this.#own;
    const record: FolderTenure = {
      kind: 'folderTenure',
      id: own.id,
      serial: (last?.serial ?? 0) + 1,
      claim: claimOf(image),
      sinceMs,
      lookMs: this.#promisedLookMs,
      addresses:
        last && hasMoved(settings.current, last.addresses) ? last.addresses : this.#addresses,
      ...claim,
    };
    await controller.execute({ kind: 'changeArchive', scope, record });
    await this.#put(scope.generation, { ...record, tenure: own.id, isDisputed });
    const atMs = clock.monotonicMs();
    own.answeredMs ??= atMs + LOOKS_TO_ANSWER * own.formerLookMs;
    own.written = { atMs, isDisputed, image };
  }

  /** What a folder's first tenure assumes of the time before it. */
  async #prehistory(generation: string): Promise<Pick<FolderTenure, 'lookMs' | 'sinceMs'>> {
    if (generation === this.#created) return { lookMs: 0, sinceMs: this.#nowOrLater([]) };
    const heartbeats = (await this.#deps.catalog.heartbeatKeys(generation)).map(parseHeartbeatKey);
    const lookMs = heartbeats.some(({ isLegacy }) => isLegacy)
      ? Math.min(LEGACY_LOOK_MAX_MS, this.#heartbeatMs)
      : this.#wantedLookMs;
    return { lookMs, sinceMs: this.#nowOrLater(heartbeats) };
  }

  #put(generation: string, entry: HistoryEntry): Promise<void> {
    const parts = [utf8Encode(`${ownAddressOf(this.#deps.settings.current)}\n`)];
    return this.#deps.objects.put({ key: historyEntryKey(generation, entry), parts });
  }

  /** Deletes all entries but the latest. Without a dispute, the others are own or overruled. */
  async #prune(view: FolderView): Promise<void> {
    // The next look lists what a failure leaves, so there is no retry.
    this.#pruned = view;
    try {
      for (const entry of view.entries.slice(0, -1))
        await this.objects.delete(historyEntryKey(view.generation, entry));
    } catch (error) {
      // A locked bucket keeps the oldest entry, and so all later ones.
      if (!(error instanceof StoreError) || error.code !== 'REFUSED') throw error;
    }
  }

  /** A wrong clock may have dated objects in the future. */
  #nowOrLater(objects: readonly { readonly timeMs: number }[]): number {
    const nowMs = Math.ceil(this.#deps.clock.wallMs());
    return objects.reduce((latest, { timeMs }) => Math.max(latest, timeMs), nowMs);
  }

  /** The members of the quorum count too, so that a successor finds its own address. */
  get #addresses(): string[] {
    const { settings, known } = this.#deps;
    return [...new Set([...configuredAddresses(settings.current), ...known.addresses()])];
  }

  get #tenure(): OwnTenure | undefined {
    return this.#own?.id === this.#deps.image().tenures.at(-1)?.id ? this.#own : undefined;
  }

  get #nextLookInMs(): number {
    const { view } = this;
    if (view === undefined) return 0;
    const { answeredMs = Infinity } = this.#tenure ?? {};
    const dueMs = Math.min(
      view.beganMs + this.#lookMs,
      answeredMs > view.beganMs ? answeredMs : Infinity,
    );
    return dueMs - this.#deps.clock.monotonicMs();
  }

  get #lookMs(): number {
    const promisedMs = this.#deps.image().tenures.at(-1)?.lookMs ?? LOOK_MAX_MS;
    return Math.min(promisedMs, this.#wantedLookMs);
  }

  /** Until it is proven, a tenure passes on the wait for those before it, which may look less often. */
  get #promisedLookMs(): number {
    return Math.max(this.isProven ? 0 : (this.#own?.formerLookMs ?? 0), this.#wantedLookMs);
  }

  get #wantedLookMs(): number {
    const roundMs = this.#deps.settings.current['archive.gc.interval.ms'];
    return Math.min(LOOK_MAX_MS, this.#heartbeatMs, roundMs);
  }

  get #heartbeatMs(): number {
    return this.#deps.settings.current['archive.heartbeat.interval.ms'];
  }
}
