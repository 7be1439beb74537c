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
import type { Attempt, PreparingAttempt } from '../../worker/node/attempt-hook.ts';
import { isUnreachableError, unlessAborted } from '../../worker/node/waiting.ts';
import { packageLimits } from '../limits.ts';
import { installationOf, installerVariable } from '../model/installation.ts';
import { Activation, summariseFailure } from '../model/installer-output.ts';
import type { PackageLock, SolverResult } from '../model/link-messages.ts';
import { Installer, type InstallerDeps, type InstallRequest, installFailure } from './installer.ts';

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

/** How long a request for the solver's result waits. It is below the link's timeout. */
const solverWaitMs = 2000;
const progressLengthMax = 200;

const digestOf = (value: unknown, length: number) =>
  hash('sha256', canonicalJson(value)).slice(0, length);

export class Environments {
  readonly #deps: EnvironmentsDeps;
  readonly #installer: Installer;
  /** By account and tree. A failed installation stays for `failedInstallationMs`. */
  readonly #installations = new Map<string, PendingInstallation>();
  readonly #solutions = new Map<string, PendingSolution>();
  /** The solver has its own slot, because other nodes may be waiting for it. */
  readonly #solverSlots = new KeyedSlots(1);
  /** By account, so that a build that hangs blocks no other user. */
  #installerSlots: KeyedSlots | undefined;
  /** Lets the items of an array share a lookup. Eviction spares a tree for much longer after its use. */
  readonly #lookups: RecentResults<Environment | undefined>;

  constructor(deps: EnvironmentsDeps) {
    this.#deps = deps;
    this.#installer = new Installer(deps);
    this.#lookups = new RecentResults(deps.clock, 1000);
  }

  /** Protects the attempt's environment from eviction until the attempt ends. */
  keep(attempt: Attempt): void {
    this.#deps.workFiles.keepTrees(attempt, treePrefixOf(attempt.assignment));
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
    const done = this.#install(assignment, request, prefix).catch((error: unknown) => {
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

  async #install(assignment: Assignment, request: InstallRequest, prefix: string): Promise<void> {
    const { workFiles, capacity } = this.#deps;
    const plan = await this.#installer.plan(request.installation);
    const needsConda = await this.#installer.needsConda(request.installation, plan);
    const { key, lock } = await this.#lockFor(assignment, request, needsConda);
    const isLarge = capacity().memoryBytes >= packageLimits.largeNodeMemoryBytesMin;
    const slots = (this.#installerSlots ??= new KeyedSlots(isLarge ? 2 : 1));
    const { account = '' } = request;
    const hasOthers = slots.isInUse(account);
    request.onProgress?.('waiting for another of your installations on the node');
    using _ = await slots.take(account);
    // Without this, cancelled tasks could queue hours of builds that no quota covers.
    if (hasOthers && this.#installations.get(prefix)?.progress.listeners.size === 0)
      throw new MusterError('UNAVAILABLE', 'no task is waiting for the installation');
    request.onProgress?.('starting the installer');

    // The name is new, so that no idle sandbox has an evicted tree mounted under it. It is short, because
    // conda limits the real path of an environment to 255 characters.
    const tree = prefix + randomBytes(4).toString('hex');
    /** Resolves with the versions of another node, if it has offered different ones in the meantime. */
    const install = (versions: PackageLock) =>
      this.#installer.install(
        { ...request, tree },
        plan,
        versions,
        async (job, { activation, pins }) => {
          const isFirst = versions.pip === undefined && pins.length > 0;
          const agreed = isFirst ? (await this.#offer(key, request, { pip: pins })).pip : undefined;
          const names = new Set(agreed?.map(nameOfPin));
          if (pins.some((pin) => names.has(nameOfPin(pin)) && !agreed?.includes(pin)))
            return agreed;
          await workFiles.saveTree(job, tree, JSON.stringify(activation));
          return undefined;
        },
      );
    const pip = await install(lock);
    if (pip) await install({ ...lock, pip });
  }

  /** Gets the versions from the controller, or else chooses the conda packages on this node. */
  async #lockFor({ taskId, attempt }: Assignment, request: InstallRequest, needsConda: boolean) {
    const { link, clock, host } = this.#deps;
    const { platform } = await host.settings();
    const query = { task_id: taskId, attempt, platform, needs_conda: needsConda };
    request.onProgress?.('choosing versions');
    const deadlineMs = clock.now() + packageLimits.remoteSolveMsMax;
    let response = await link.request('package_lock_request', query);
    const { key } = response;
    while (response.is_pending && clock.now() < deadlineMs)
      response = await link.request('package_lock_request', { ...query, key });
    const { conda: shared, ...others } = response.lock;
    if (!needsConda) return { key, lock: others };
    if (shared) return { key, lock: response.lock };

    const { conda = [], conflict } =
      response.conflict === undefined
        ? await this.#solve(request, platform)
        : { conflict: response.conflict };
    if (conflict !== undefined)
      throw installFailure(`on ${platform}: ${summariseFailure(`error ${conflict}`)}`, conflict);
    return { key, lock: { conda, ...(await this.#offer(key, request, { conda })) } };
  }

  /** Never rejects. Without a controller, the node uses its own choice. */
  async #offer(
    key: string,
    { account = '' }: InstallRequest,
    lock: PackageLock,
  ): Promise<PackageLock> {
    if (JSON.stringify(lock).length > packageLimits.lockBytesMax) return lock;
    const offer = { key, account, lock };
    return await this.#deps.link.request('package_lock_offer', offer).catch(() => lock);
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

const nameOfPin = (pin: string) => pin.slice(0, pin.indexOf('='));

/** A key with a lower role must not install an environment for the other tasks of its account. */
function treePrefixOf({ spec, account, role }: Assignment): string {
  return `packages-${digestOf([account, role, installationOf(spec)], 40)}-`;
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
