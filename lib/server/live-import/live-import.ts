/**
 * Starts and ends live imports, and runs the follower if this node is the importer.
 *
 * The importer writes only after a majority has confirmed that its import is active, and ending an
 * import takes half of the members. An importer that was down or cut off during the cutover thus
 * cannot overwrite or erase what clients have written since (rule: import authority).
 *
 * The node that is asked to end the import checks what it can, and passes the request to the importer,
 * which also compares the ring with the source (rule: complete import).
 */

import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { ImportReport } from '../../cluster/status/ring-report.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import type {
  EndMode,
  ImportDeps,
  ImportRequest,
  InfoFields,
  LoadProgress,
  MemberSize,
} from '../../commands/core/deps.ts';
import { flushDataset, isDatasetEmpty } from '../../commands/load/dataset.ts';
import { KeySelection } from '../../commands/load/key-selection.ts';
import { createInternalContext } from '../../commands/replay/internal-context.ts';
import { removeTemporaryFiles } from '../../commands/replay/temporary-file.ts';
import { ImportCancelled, ImportFailure } from '../../commands/replicaof/import-errors.ts';
import {
  defaultOptions,
  type ImportMessage,
  type ImportOptions,
  type ImportProgress,
  type ImportRecord,
  initialProgress,
  noImport,
  supersedes,
} from '../../commands/replicaof/import-state.ts';
import { withReplayCommands } from '../../commands/replicaof/stream-commands.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import { soleWriterPolicy } from '../../replication/operations/quorum-policy.ts';
import { ClusterFollower } from './cluster-follower.ts';
import { acceptRisks, fullestMember, type Risk, risksOfProgress, risksOfSizes } from './cutover.ts';
import { Follower, type SourceFollower } from './follower.ts';
import { ImportExchange, type ImportPeers } from './import-exchange.ts';
import { type ImportView, importInfoFields, importReport, replicaRole } from './import-info.ts';
import type { ImportStore } from './import-store.ts';
import { inspectCluster, type ListNodes } from './source-cluster.ts';
import { type Credentials, SourceLink, type SourceSocket } from './source-link.ts';
import type { SourceAddress } from './source-shards-core.ts';

export type ConnectToSource = (host: string, port: number, usesTls: boolean) => SourceSocket;

const exchangePeriodMs = 500;
const endPollMs = 20;
/** How long REPLICAOF NO ONE waits for an importer that is up but does not answer. */
const maxImporterSilenceMs = 10_000;

const importerDown: Risk = { text: 'the importing node is down, so the ring may lack data' };

const notEmpty =
  'the ring is not empty; to erase its keys and functions, use DYN.REPLICAOF host port FLUSH';
const unblocked = new ErrorReply(
  'UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)',
);

export class LiveImport implements ImportDeps {
  fileProgress: LoadProgress = { totalKeys: 0, processedKeys: 0 };
  readonly #store: ImportStore;
  readonly #exchange: ImportExchange;
  readonly #connect: ConnectToSource;
  #context: CommandContext | undefined;
  #follower: SourceFollower | undefined;
  /** Resolves once earlier followers have no writes in flight. */
  #halted: Promise<unknown> = Promise.resolve();
  /** The last progress that the importer has reported. */
  #reported = { progress: initialProgress, atMs: 0 };
  /** The answer to a request to end the import, which the importer sends and the others receive. */
  #refusal: ImportMessage['refusal'];
  #worker: Worker | undefined;
  #lastOperation: Promise<unknown> = Promise.resolve();
  #pendingOperations = 0;
  #isStopped = false;

  constructor(store: ImportStore, peers: ImportPeers, connect: ConnectToSource) {
    this.#store = store;
    this.#connect = connect;
    this.#exchange = new ImportExchange(peers, {
      message: () => ({
        record: this.#record,
        requestsEnd: false,
        progress: this.#isImporter ? this.#progress : undefined,
        refusal: this.#isImporter ? this.#refusal : undefined,
        size: this.#context?.deps.memory.dataSize,
      }),
      receive: (message) => this.#receive(message),
    });
  }

  get isActive(): boolean {
    return this.#store.state.record.isActive;
  }

  /** Learns the ring's record. Call it before the node serves clients. */
  async start(context: CommandContext): Promise<void> {
    this.#context = context;
    await removeTemporaryFiles(context.deps).catch(noop);
    await this.#serialize(() => this.#maintain()).catch(noop);
    this.#worker = new Worker(context.deps.system, 'live-import', () =>
      this.isActive && this.#pendingOperations === 0
        ? this.#serialize(() => this.#maintain()).catch(noop)
        : undefined,
    );
    this.#worker.runEvery(exchangePeriodMs);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    void this.#worker?.stop();
    const resumePoint = await this.#follower?.stop();
    if (resumePoint !== undefined && this.#isImporter)
      this.#store.update({ checkpoint: resumePoint });
    await this.#halted;
    await this.#store.sync().catch(noop);
  }

  infoFields(): InfoFields {
    return importInfoFields(this.#view());
  }

  role(): Reply | undefined {
    return this.isActive ? replicaRole(this.#view()) : undefined;
  }

  report(): ImportReport | undefined {
    return this.isActive ? importReport(this.#view()) : undefined;
  }

  follow({ host, port, ...options }: ImportRequest): Promise<'started' | 'unchanged'> {
    return this.#serialize(async () => {
      const { deps } = this.#call;
      if (deps.cluster.regions?.isLinked === true)
        throw new RedisError('ERR a live import needs a ring that is not linked to other regions');
      const answered = await this.#exchange.run();
      const before = this.#record;
      const { isActive, failure } = before;
      const isSame = isActive && before.host === host && before.port === port && failure === '';
      if (isSame && this.#progress.error === '' && this.#hasSelection(options)) return 'unchanged';
      // A member that misses the start would accept writes that the import may later erase.
      if (isActive ? answered <= 0.5 : answered < 1)
        throw new RedisError(
          `UNAVAILABLE REPLICAOF needs ${isActive ? 'a majority of the' : 'all'} members to be up`,
        );
      const mayErase = options.mayFlush || (isActive && before.ownsData);
      if (!mayErase && !(await isDatasetEmpty(this.#call))) throw new RedisError(`ERR ${notEmpty}`);
      const startedAtMs = Math.max(deps.system.clock.wallMs(), before.startedAtMs + 1);
      const base = isActive ? before : { ...noImport, startedAtMs, isActive: true };
      await this.#begin(
        { ...base, importer: this.#exchange.selfId, host, port, failure: '' },
        options,
      );
      return 'started';
    });
  }

  end(mode: EndMode): Promise<void> {
    return this.#serialize(async () => {
      if (!this.isActive) return;
      await this.#requireHalf();
      if (!this.isActive) return;
      const risks = await (this.#isImporter ? this.#finishHere(mode) : this.#askImporter(mode));
      if (this.#isStopped) throw new RedisError('ERR the server is shutting down');
      const signs = acceptRisks(risks, mode);
      // An importer on version 0.3.0 ends the import without recording any risk.
      if (this.isActive || (risks.length > 0 && this.#record.failure === ''))
        this.#change({ isActive: false, ...signs });
      if ((await this.#publish()) < 0.5)
        throw new RedisError(
          'UNCERTAIN fewer than half of the members have stored the end of the import',
        );
    });
  }

  async memberSizes(): Promise<readonly MemberSize[]> {
    await this.#exchange.run();
    return this.#sizes();
  }

  async #requireHalf(): Promise<void> {
    if ((await this.#exchange.run()) < 0.5)
      throw new RedisError('UNAVAILABLE ending the import needs half of the members to be up');
  }

  get #record(): ImportRecord {
    return this.#store.state.record;
  }

  get #isImporter(): boolean {
    return this.isActive && this.#record.importer === this.#exchange.selfId;
  }

  get #call(): CommandContext {
    assert(this.#context !== undefined, 'the import service must have been started');
    return this.#context;
  }

  get #progress(): ImportProgress {
    if (!this.isActive) return { ...initialProgress, ...this.fileProgress };
    if (this.#isImporter) return this.#follower?.progress ?? initialProgress;
    const { progress } = this.#reported;
    if (this.#exchange.isUp(this.#record.importer)) return progress;
    return { ...progress, status: 'connecting', error: 'the importing node is down' };
  }

  #view(): ImportView {
    const record = this.#record;
    const importerName = this.#exchange.nameOf(record.importer);
    const nowMs = this.#context?.deps.system.clock.wallMs() ?? 0;
    const fullest = this.isActive && this.#context ? fullestMember(this.#sizes()) : undefined;
    return { record, progress: this.#progress, importerName, nowMs, fullest };
  }

  #sizes(): readonly MemberSize[] {
    return this.#exchange.sizes(this.#call.deps.memory.dataSize);
  }

  #serialize<T>(operation: () => Promise<T>): Promise<T> {
    this.#pendingOperations += 1;
    const result = this.#lastOperation.then(operation).finally(() => {
      this.#pendingOperations -= 1;
    });
    this.#lastOperation = result.catch(noop);
    return result;
  }

  /** Only the importer knows the selection, so another node assumes that there is none. */
  #hasSelection({ selection }: ImportOptions): boolean {
    return selection === this.#store.state.options.selection;
  }

  /** Connects first, so that a wrong address or password changes nothing. */
  async #begin(next: ImportRecord, requested: ImportOptions): Promise<void> {
    const before = this.#record;
    // The new source may be a promoted replica of the old one, which can continue the stream.
    const mayResume =
      before.failure === '' && this.#follower instanceof Follower && this.#hasSelection(requested);
    const current = mayResume ? this.#follower : undefined;
    const { link, options } = await this.#probe(next, requested, current === undefined);
    try {
      if (this.#record !== before)
        throw new RedisError('ERR the import state has changed; try again');
      const resumePoint = await current?.stop();
      this.#haltFollower();
      await this.#halted;
      this.#adopt({ ...next, revision: next.revision + 1 });
      if (this.#isImporter) this.#store.update({ options });
      await this.#publish();
      if (!this.#isImporter || this.#isStopped)
        throw new RedisError('ERR the import state has changed; try again');
      this.#startFollower({ link, resumePoint });
    } catch (error) {
      link?.close();
      throw error;
    }
  }

  /**
   * Checks that the source accepts this node, and adds to the options whether it is a cluster. Returns
   * the link if it has requested a snapshot.
   */
  async #probe(
    source: ImportRecord,
    options: ImportOptions,
    needsSnapshot: boolean,
  ): Promise<{ readonly link?: SourceLink; readonly options: ImportOptions }> {
    let link: SourceLink | undefined;
    try {
      const isCluster = (await inspectCluster(this.#nodeLister(options), source)) !== undefined;
      link = this.#openLink(source, options);
      await link.handshake(this.#credentials(options));
      if (needsSnapshot && !isCluster) {
        await link.requestStream(undefined);
        return { link, options };
      }
      link.close();
      return { options: isCluster ? { ...options, isCluster } : options };
    } catch (error) {
      link?.close();
      const { message } = error as Error;
      throw new RedisError(`ERR cannot replicate from ${source.host}:${source.port}: ${message}`);
    }
  }

  #nodeLister(options: ImportOptions): ListNodes {
    return async (address) =>
      this.#openLink(address, options).listClusterNodes(this.#credentials(options));
  }

  #openLink({ host, port }: SourceAddress, { usesTls }: ImportOptions): SourceLink {
    const { settings } = this.#call.deps;
    const socket = this.#connect(host, port, usesTls || settings.text('tls-replication') === 'yes');
    return new SourceLink(
      socket,
      1000 * Math.min(Math.max(settings.number('repl-timeout'), 1), 86_400),
    );
  }

  #credentials(options: ImportOptions): Credentials {
    const { settings } = this.#call.deps;
    if (options.user !== '' || options.password !== '') return options;
    return { user: settings.text('masteruser'), password: settings.text('masterauth') };
  }

  /** Spreads the record and the progress, and resumes this node's import after a restart. */
  async #maintain(): Promise<void> {
    const answered = await this.#exchange.run();
    const shouldRun = (): boolean =>
      this.#isImporter && this.#record.failure === '' && !this.#isStopped;
    if (answered <= 0.5 || !shouldRun() || this.#follower !== undefined) return;
    const { checkpoint: resumePoint } = this.#store.state;
    // A new revision invalidates the resume point, including any copy of it in a backup.
    this.#change({});
    await this.#publish();
    if (shouldRun()) this.#startFollower({ resumePoint });
  }

  #startFollower(from: Parameters<Follower['start']>[0]): void {
    const { record, options } = this.#store.state;
    const confirm = async (): Promise<boolean> => {
      const { health, system } = this.#call.deps;
      const askedAtMs = system.clock.monotonicMs();
      const answered = await this.#exchange.run();
      if (this.#follower !== follower) throw new ImportCancelled();
      return answered > 0.5 && !health.stalledSince(askedAtMs);
    };
    const deps = {
      selection: KeySelection.parse(JSON.parse(options.selection ?? '[]')),
      authority: { confirm, prepareRing: () => this.#prepareRing(options, confirm) },
      createContext: () => createReplayContext(this.#call),
      connect: (address: SourceAddress = record) => this.#openLink(address, options),
      credentials: () => this.#credentials(options),
      onFailure: (failure: string) => {
        if (this.#follower !== follower) return;
        // If nothing has been written, the ring returns to its previous state.
        this.#change({ failure, isActive: this.#record.ownsData });
        this.#publish().catch(noop);
      },
    };
    const follower: Follower | ClusterFollower = options.isCluster
      ? new ClusterFollower({ ...deps, seed: record, listNodes: this.#nodeLister(options) })
      : new Follower(deps);
    this.#follower = follower;
    follower.start(from);
  }

  async #prepareRing({ mayFlush }: ImportOptions, confirm: () => Promise<boolean>): Promise<void> {
    const call = createInternalContext(this.#call);
    const mayErase = mayFlush || this.#record.ownsData;
    if (!this.#record.ownsData) {
      if ((await this.#exchange.run()) < 1)
        throw new RedisError('UNAVAILABLE not all members are up');
      // A client may have written between the first check and the start of the import.
      if (!mayErase && !(await isDatasetEmpty(call))) throw new ImportFailure(notEmpty);
      if (this.#isImporter) this.#change({ ownsData: true });
      await this.#store.sync();
    }
    if (!(await confirm()))
      throw new RedisError('UNAVAILABLE a majority of the ring is unreachable');
    if (mayErase) await flushDataset(call);
  }

  #knownRisks(): readonly Risk[] {
    const isImporterUp = this.#isImporter || this.#exchange.isUp(this.#record.importer);
    return [
      ...(isImporterUp ? risksOfProgress(this.#record, this.#progress) : [importerDown]),
      ...risksOfSizes(this.#sizes()),
    ];
  }

  /**
   * This and the next method return the risks that remain once the importer has stopped. They throw as
   * early as possible, so that a refused request leaves the import running.
   */
  async #finishHere(mode: EndMode): Promise<readonly Risk[]> {
    acceptRisks(this.#knownRisks(), mode);
    const follower = this.#follower;
    const behind = this.#record.failure === '' ? await follower?.catchUp() : [];
    // The members have grown meanwhile.
    await this.#requireHalf();
    if (!this.isActive) return [];
    const risks = [...this.#knownRisks(), ...(behind ?? [])];
    acceptRisks(risks, mode);
    const failure = await follower?.finish();
    if (failure === undefined) return risks;
    // If the request is refused after all, the import starts over.
    if (this.#follower === follower) this.#follower = undefined;
    return mode === 'force' && risks.length > 0 ? risks : [...risks, { text: failure }];
  }

  async #askImporter(mode: EndMode): Promise<readonly Risk[]> {
    const { clock, timers, random } = this.#call.deps.system;
    const startedAtMs = clock.monotonicMs();
    const isSilent = (): boolean =>
      !this.#exchange.isUp(this.#record.importer) ||
      clock.monotonicMs() > Math.max(startedAtMs, this.#reported.atMs) + maxImporterSilenceMs;
    const risks = this.#knownRisks();
    acceptRisks(risks, mode);
    const id = 1 + random.u48();
    while (this.isActive && !this.#isStopped && !isSilent()) {
      await this.#exchange.run({ id, mode });
      if (this.#refusal?.id === id) throw new RedisError(this.#refusal.error);
      await sleepFor(timers, endPollMs);
    }
    if (!this.isActive) return risks;
    if (mode === 'force') return [...risks, importerDown];
    throw new RedisError(
      'UNCERTAIN the importing node stopped answering, and may still end the import; check import_status',
    );
  }

  async #receive(message: ImportMessage): Promise<void> {
    const { record, progress, refusal, requestsEnd } = message;
    this.#adopt(record);
    if (this.#context !== undefined && record.startedAtMs === this.#record.startedAtMs) {
      if (progress !== undefined && record.importer === this.#record.importer) {
        this.#reported = { progress, atMs: this.#call.deps.system.clock.monotonicMs() };
        this.#refusal = refusal;
      }
      if (requestsEnd && this.#isImporter && this.#pendingOperations === 0)
        this.#endForPeer(message.end);
    }
    await this.#store.sync();
  }

  /** Version 0.3.0 sends no request ID and understands no refusal, so it waits until the end is safe. */
  #endForPeer(request: ImportMessage['end']): void {
    if (request !== undefined && request.id === this.#refusal?.id) return;
    const { id = 0, mode = 'safe' } = request ?? {};
    this.end(mode === 'force' || mode === 'source-stopped' ? mode : 'safe').catch(
      ({ message }: Error) => {
        if (id === 0 && message !== this.#refusal?.error)
          this.#call.deps.system.log.warning('a member waits to end the import', {
            error: message,
          });
        this.#refusal = { id, error: message };
      },
    );
  }

  #change(change: Partial<ImportRecord>): void {
    this.#adopt({ ...this.#record, ...change, revision: this.#record.revision + 1 });
  }

  async #publish(): Promise<number> {
    await this.#store.sync();
    return this.#exchange.run();
  }

  #adopt(record: ImportRecord): void {
    const before = this.#record;
    if (!supersedes(record, before)) return;
    this.#store.update({ record, checkpoint: undefined });
    if (!this.#isImporter) {
      this.#store.update({ options: defaultOptions });
      this.#haltFollower();
    }
    if (record.isActive === before.isActive || this.#context === undefined) return;
    const { connections, system } = this.#context.deps;
    const { host, port, failure } = record;
    this.#reported = { progress: initialProgress, atMs: 0 };
    if (record.isActive) {
      system.log.notice('the ring is read-only during an import', { host, port });
      // Blocked pops would consume the imported elements.
      for (const { session } of connections.clients.all()) session.wait?.end(unblocked);
    } else if (failure === '') system.log.notice('the import has ended; the ring accepts writes');
    else
      system.log.warning('the import is incomplete; the ring accepts writes', { error: failure });
  }

  #haltFollower(): void {
    this.#halted = Promise.all([this.#halted, this.#follower?.stop()]).then(noop);
    this.#follower = undefined;
  }
}

function createReplayContext(parent: CommandContext): CommandContext {
  const call = createInternalContext(parent, withReplayCommands(parent.canonicalCommands));
  call.session.isReplaying = true;
  return { ...call, policy: soleWriterPolicy };
}
