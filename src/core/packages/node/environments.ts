/**
 * Provides the environments of packages on a node. An installation belongs to the node: attempts only wait
 * for it, so their limits, timeouts and cancellation do not affect it.
 */

import { hash, randomBytes } from 'node:crypto';
import { posix } from 'node:path';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { RecentResults } from '../../../lib/recent-results.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { matches } from '../../../lib/validate.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import {
  type Attempt,
  PreparationFailure,
  type PreparingAttempt,
} from '../../worker/node/attempt-hook.ts';
import { isUnreachableError, unlessAborted } from '../../worker/node/waiting.ts';
import { packageLimits } from '../limits.ts';
import { type FailureCause, failureCauseOf, isTemporary } from '../model/failure-causes.ts';
import {
  channelAdvice,
  exportAdvice,
  type InstallPlan,
  installationOf,
  installerVariable,
} from '../model/installation.ts';
import { Activation, summariseFailure } from '../model/installer-output.ts';
import type { PackageLock, SolverResult } from '../model/link-messages.ts';
import {
  type Installed,
  Installer,
  type InstallerDeps,
  type InstallRequest,
  installFailure,
} from './installer.ts';

export interface EnvironmentsDeps extends InstallerDeps {
  readonly log: Log;
  readonly link: Pick<LinkClient, 'request'>;
}

interface PendingInstallation {
  readonly account: string | undefined;
  readonly done: Promise<void>;
  /** The last report, and the attempts that receive the next one. */
  readonly progress: { message: string; readonly listeners: Set<(message: string) => void> };
}

interface PendingSolution {
  readonly account: string | undefined;
  readonly solution: Promise<SolverResult>;
}

type InstallerSteps = Pick<Installer, 'plan' | 'needsConda' | 'solve' | 'install'>;

/** The attempt that has begun an installation. Once the node has the key of the lock, the attempt may end. */
interface LockSession {
  readonly assignment: Assignment;
  key: string | undefined;
}

/** One run of the installer. */
interface Round {
  readonly job: PreparingAttempt;
  readonly tree: string;
  readonly lock: PackageLock;
  readonly stale: PackageLock;
}

/** Longer than a failure of the solver is remembered. */
const firstPauseMs = 6000;
const pauseMsMax = 30_000;
/** How long a request for the solver's result waits. It is below the link's timeout. */
const solverWaitMs = 2000;
const progressLengthMax = 200;
/** Raise this when the record of a tree or the rules of an installation change. */
const treeFormat = 2;

const digestOf = (value: unknown, length: number) =>
  hash('sha256', canonicalJson(value)).slice(0, length);

export class Environments {
  readonly #deps: EnvironmentsDeps;
  readonly #installer: InstallerSteps;
  /** By account and tree. A failed installation stays for `failedInstallationMs`. */
  readonly #installations = new Map<string, PendingInstallation>();
  readonly #solutions = new Map<string, PendingSolution>();
  /** The solver has its own slot, because other nodes may be waiting for it. */
  readonly #solverSlots = new KeyedSlots(1);
  /** By account, so that a build that hangs blocks no other user. */
  #installerSlots: KeyedSlots | undefined;
  /** Lets the items of an array share a lookup. Eviction spares a tree for much longer after its use. */
  readonly #lookups: RecentResults<Environment | undefined>;

  constructor(deps: EnvironmentsDeps, installer: InstallerSteps = new Installer(deps)) {
    this.#deps = deps;
    this.#installer = installer;
    this.#lookups = new RecentResults(deps.clock, 1000);
  }

  /** Protects the attempt's environment from eviction until the attempt ends. */
  keep(attempt: Attempt): void {
    this.#deps.workFiles.keepTrees(attempt, treePrefixOf(attempt.assignment));
  }

  /** Finds the environment of an adopted attempt, unless secrets or its real path select it. */
  async findFor({ assignment }: Attempt): Promise<Environment | undefined> {
    if (Object.values(assignment.spec.secrets ?? {}).some((it) => installerVariable.test(it)))
      return undefined;
    return await this.#find(assignment, `${treePrefixOf(assignment)}${digestOf([], 32)}-`);
  }

  /** Resolves with the attempt's environment, and installs it first if the node does not have it. */
  async provide(
    attempt: PreparingAttempt,
    secrets: InstallRequest['secrets'],
  ): Promise<Environment> {
    const { assignment, abort, reportProgress } = attempt;
    const settings = Object.entries(secrets ?? {}).filter(([name]) => installerVariable.test(name));
    // Without a sandbox, an environment contains its real path.
    const place = attempt.isolationLevel === 'sandbox' ? [] : [posix.dirname(attempt.directory)];
    const prefix = `${treePrefixOf(assignment)}${digestOf([...settings, ...place], 32)}-`;
    this.#deps.workFiles.keepTrees(attempt, prefix);
    const find = () => this.#find(assignment, prefix);
    const known = this.#installations.has(prefix)
      ? undefined
      : await this.#lookups.get(prefix, find);
    // The shared lookup may have preceded the end of an installation.
    const found = known ?? (this.#installations.has(prefix) ? undefined : await find());
    if (found) return found;

    const { done, progress } =
      this.#installations.get(prefix) ?? this.#begin(assignment, secrets, prefix);
    reportProgress(progress.message);
    progress.listeners.add(reportProgress);
    await unlessAborted(abort, done).finally(() => progress.listeners.delete(reportProgress));
    const installed = await find();
    if (installed) return installed;
    throw new MusterError('UNAVAILABLE', "the packages are no longer in the node's cache");
  }

  async #find(assignment: Assignment, prefix: string): Promise<Environment | undefined> {
    const found = await this.#deps.workFiles.findSavedTree(assignment, prefix);
    if (found === undefined) return undefined;
    const activation: unknown = JSON.parse(found.record);
    return matches(Activation, activation) ? { tree: found.name, ...activation } : undefined;
  }

  #begin(assignment: Assignment, secrets: InstallRequest['secrets'], prefix: string) {
    const { clock, log } = this.#deps;
    assertRoom(this.#installations, assignment.account);
    const progress: PendingInstallation['progress'] = {
      message: 'installing packages',
      listeners: new Set(),
    };
    const onProgress = (line: string) => {
      const message = `installing packages: ${line}`.slice(0, progressLengthMax);
      if (message !== progress.message) for (const send of progress.listeners) send(message);
      progress.message = message;
    };
    const request = { ...requestOf(assignment), secrets, onProgress };
    const done = this.#outlastOutage(assignment, request, prefix).catch((error: unknown) => {
      const { code } = toMusterError(error);
      const isOwn = code === 'UNSATISFIABLE' || code === 'INVALID_ARGUMENT';
      throw isOwn && toMusterError(error).reason === undefined
        ? installFailure(errorText(error))
        : error;
    });
    const fields = { taskId: assignment.taskId, account: assignment.account };
    const forget = () => void this.#installations.delete(prefix);
    log.info('installing packages', fields);
    done.then(
      () => {
        forget();
        log.info('installed packages', fields);
      },
      (error: unknown) => {
        log.warn('an installation of packages failed', { ...fields, problem: errorText(error) });
        // Another task may have the network that this one lacks.
        if (isUnreachableError(toMusterError(error)) || !request.network.network) forget();
        else clock.after(packageLimits.failedInstallationMs, forget);
      },
    );
    const pending = { account: assignment.account, done, progress };
    this.#installations.set(prefix, pending);
    return pending;
  }

  /** Repeats the installation during an outage of a mirror, for as long as a task waits for it. */
  async #outlastOutage(assignment: Assignment, request: InstallRequest, prefix: string) {
    const { clock } = this.#deps;
    const session: LockSession = { assignment, key: undefined };
    let firstFailureMs: number | undefined;
    for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
      try {
        return await this.#install(session, request, prefix);
      } catch (error) {
        const cause = causeOf(error);
        firstFailureMs ??= clock.now();
        const { mirrorOutageMsMax, mirrorUnreachableMsMax } = packageLimits;
        const limitMs = cause === 'outage' ? mirrorOutageMsMax : mirrorUnreachableMsMax;
        const isOver = clock.now() + pauseMs - firstFailureMs > limitMs;
        if (!isTemporary(cause) || !request.network.network || isOver) throw error;
        request.onProgress?.(`waiting for a mirror, and retrying: ${errorText(error)}`);
        await new Promise<void>((resolve) => clock.after(pauseMs, resolve));
        this.#assertAwaited(prefix);
      }
    }
  }

  #assertAwaited(prefix: string): void {
    if (this.#installations.get(prefix)?.progress.listeners.size === 0)
      throw new MusterError('UNAVAILABLE', 'no task is waiting for the installation');
  }

  async #install(session: LockSession, request: InstallRequest, prefix: string): Promise<void> {
    const plan = await this.#installer.plan(request.installation);
    const needsConda = await this.#installer.needsConda(request.installation, plan);
    let lock = await this.#lockFor(session, request, plan, needsConda);
    const isLarge = this.#deps.capacity().memoryBytes >= packageLimits.largeNodeMemoryBytesMin;
    const slots = (this.#installerSlots ??= new KeyedSlots(isLarge ? 2 : 1));
    const { account = '' } = request;
    const hasOthers = slots.isInUse(account);
    request.onProgress?.('waiting for another of your installations on the node');
    using _ = await slots.take(account);
    // Without this, cancelled tasks could queue hours of builds that no quota covers.
    if (hasOthers) this.#assertAwaited(prefix);
    request.onProgress?.('starting the installer');

    // The name is new, so that no idle sandbox has an evicted tree mounted under it. It is short, because
    // conda limits the real path of an environment to 255 characters.
    const tree = prefix + randomBytes(4).toString('hex');
    /** The parts of the lock that could not be installed. Each is replaced at most once. */
    let stale: PackageLock = {};
    for (;;) {
      try {
        const agreed = await this.#installer.install(
          { ...request, tree },
          plan,
          lock,
          (job, made) => this.#finish(session, { job, tree, lock, stale }, made),
        );
        if (agreed === undefined) return;
        lock = { ...lock, pip: agreed };
      } catch (error) {
        const { conda, pip } = lock;
        const cause = causeOf(error);
        if (cause === 'conda_file_gone' && conda && !stale.conda) {
          request.onProgress?.('choosing versions again, because a locked file no longer exists');
          const { platform } = await this.#deps.host.settings();
          const solved = condaOf(await this.#solve(request, platform), plan, platform);
          if (canonicalJson(solved) === canonicalJson(conda)) throw error;
          lock = { ...lock, conda: solved };
          stale = { ...stale, conda };
        } else if (cause === 'python_version_gone' && pip && !stale.pip) {
          request.onProgress?.(
            'choosing versions again, because a locked version no longer exists',
          );
          lock = conda ? { conda } : {};
          stale = { ...stale, pip };
        } else throw error;
      }
    }
  }

  /** Saves the environment, or resolves with the Python versions that another node has offered first. */
  async #finish(
    session: LockSession,
    { job, tree, lock, stale }: Round,
    { activation, pins, list }: Installed,
  ): Promise<string[] | undefined> {
    const isReplaced = Object.keys(stale).length > 0;
    const own = { ...lock, ...(pins.length > 0 && { pip: pins }) };
    if (lock.pip === undefined && own.pip && !isReplaced) {
      const { pip: agreed } = await this.#offer(session, { lock: { pip: pins } });
      const names = new Set(agreed?.map(nameOfPin));
      if (pins.some((pin) => names.has(nameOfPin(pin)) && !agreed?.includes(pin))) return agreed;
    }
    const installed = { ...activation.installed, ...(isReplaced && { is_replaced: true }) };
    await this.#deps.workFiles.saveTree(job, tree, JSON.stringify({ ...activation, installed }));
    await this.#offer(session, {
      lock: own,
      installed: list,
      ...(isReplaced && { replaces: stale }),
    });
    return undefined;
  }

  /** Gets the versions from the controller, or else chooses the conda packages on this node. */
  async #lockFor(
    session: LockSession,
    request: InstallRequest,
    plan: InstallPlan,
    needsConda: boolean,
  ): Promise<PackageLock> {
    const { link, clock, host } = this.#deps;
    const { platform } = await host.settings();
    const { taskId, attempt } = session.assignment;
    const query = { task_id: taskId, attempt, platform, needs_conda: needsConda };
    const next = () =>
      link.request('package_lock_request', { ...query, ...(session.key && { key: session.key }) });
    request.onProgress?.('choosing versions');
    const deadlineMs = clock.now() + packageLimits.remoteSolveMsMax;
    let response = await next();
    session.key = response.key;
    while (response.is_pending && clock.now() < deadlineMs) response = await next();
    const { conda: shared, ...others } = response.lock;
    if (!needsConda) return others;
    if (shared) return response.lock;

    const { conflict } = response;
    const result = conflict === undefined ? await this.#solve(request, platform) : { conflict };
    const conda = condaOf(result, plan, platform);
    return { conda, ...(await this.#offer(session, { lock: { conda } })) };
  }

  /** Never rejects. Without a controller, the node uses its own choice. */
  async #offer(
    { key }: LockSession,
    offer: Omit<DataOf<'package_lock_offer'>, 'key'>,
  ): Promise<PackageLock> {
    const { lock } = offer;
    if (key === undefined || JSON.stringify(lock).length > packageLimits.lockBytesMax) return lock;
    return await this.#deps.link.request('package_lock_offer', { key, ...offer }).catch(() => lock);
  }

  /** Calls for the same packages share one run of the solver, and its result for a short time. */
  #solve(request: InstallRequest, platform: string): Promise<SolverResult> {
    const { account, role, installation, network } = request;
    const key = digestOf([account, role, installation, platform, network.network], 40);
    const known = this.#solutions.get(key);
    if (known) return known.solution;
    assertRoom(this.#solutions, account);
    const solution = (async () => {
      using _ = await this.#solverSlots.take(account ?? '');
      return await this.#installer.solve(request, platform);
    })();
    const forget = () => void this.#solutions.delete(key);
    const expire = () => this.#deps.clock.after(packageLimits.failedInstallationMs / 2, forget);
    solution.then(expire, expire);
    this.#solutions.set(key, { account, solution });
    return solution;
  }

  /** Handles a `package_solve_request`. */
  async solveFor({ platform, ...request }: DataOf<'package_solve_request'>): Promise<SolverResult> {
    const solution = this.#solve({ ...request, network: { network: true } }, platform);
    const running = Promise.withResolvers<SolverResult>();
    const cancel = this.#deps.clock.after(solverWaitMs, () => running.resolve({}));
    return await Promise.race([solution, running.promise]).finally(cancel);
  }
}

/** An installed environment. */
export interface Environment extends Activation {
  /** The name of its cached tree. */
  readonly tree: string;
}

/** @throws RESOURCE_EXHAUSTED if the account may not add another entry */
function assertRoom(
  pending: ReadonlyMap<string, { readonly account: string | undefined }>,
  account: string | undefined,
): void {
  const own = [...pending.values()].filter((it) => it.account === account);
  if (own.length >= packageLimits.pendingInstallationsMax)
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many installations are waiting on the node');
}

function causeOf(error: unknown): FailureCause | undefined {
  return error instanceof PreparationFailure ? failureCauseOf(error.log) : undefined;
}

function condaOf({ conda = [], conflict }: SolverResult, plan: InstallPlan, platform: string) {
  if (conflict === undefined) return conda;
  const summary = summariseFailure(`error ${conflict}`);
  throw installFailure(
    `on ${platform}: ${summary}${exportAdvice(plan) || channelAdvice(conflict)}`,
    conflict,
  );
}

const nameOfPin = (pin: string) => pin.slice(0, pin.indexOf('='));

/** A key with a lower role must not install an environment for the other tasks of its account. */
function treePrefixOf({ spec, account, role }: Assignment): string {
  return `packages-${digestOf([treeFormat, account, role, installationOf(spec)], 40)}-`;
}

function requestOf({ spec, account, role, hasHostNetwork }: Assignment): InstallRequest {
  return {
    ...(account !== undefined && { account }),
    ...(role && { role }),
    ...(hasHostNetwork && { hasHostNetwork }),
    installation: installationOf(spec),
    network: { network: spec.network !== false, ...(spec.host_network && { host_network: true }) },
  };
}
