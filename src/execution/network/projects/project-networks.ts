/**
 * Manages the routers and member namespaces of the projects on a node. See the README.
 *
 * The records on disk are the only state that a later driver needs. A router exists exactly while its
 * project has a member on this node that does not use Docker's networks.
 * Changes to one project run one at a time.
 */

import type { ProjectNetwork } from '../../../domain/runtimes/project-network.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { pause } from '../../../lib/system/clock.ts';
import { attemptName } from '../../exec-driver/attempt.ts';
import type { AttemptKey, JoinedNetwork, Launch } from '../../ports.ts';
import { socketsAt } from '../listening-sockets.ts';
import { egress } from '../model.ts';
import {
  clientRoutes,
  clientRules,
  memberDevice,
  memberRules,
  renderRules,
  tunnelDevice,
} from './model/router-rules.ts';
import {
  type NodeRoutes,
  replicaAddress,
  resolverPort,
  servicesOf,
  taskAddress,
} from './model/topology.ts';
import {
  applyMemberSettings,
  configure,
  connectMember,
  createMemberNamespace,
  createRouter,
  hasEgress,
  identityOf,
  loadRules,
  type NamespaceHost,
  restartEgress,
  stopHolder,
} from './namespaces.ts';
import {
  isHeld,
  type MemberRecord,
  type ProjectRecords,
  type RouterRecord,
  routerId,
} from './records.ts';

/** How long a launch waits for the gateway's resolver, or for the service that it shares a namespace with. */
const waitMsMax = 15_000;
const pollMs = 20;
/** The interval at which routers are checked, while the node has members. */
const routerCheckMs = 5000;

/** Docker cannot join an existing namespace, so there a placeholder container provides the namespace. */
export interface NetworkContainers {
  /** Resolves with undefined if the launch does not use Docker. */
  startNetworkContainer(
    launch: Launch,
    address: string,
  ): Promise<{ readonly name: string; readonly pid: number; readonly address: string } | undefined>;
  removeNetworkContainer(name: string, network: ProjectNetwork): Promise<void>;
}

export interface ProjectNetworksDeps {
  readonly host: NamespaceHost;
  readonly records: ProjectRecords;
  readonly containers: NetworkContainers | undefined;
  readonly clock: Clock;
  readonly log: Log;
}

/** The configuration that a router has. */
interface Applied {
  readonly rules: string;
  readonly remotes: ReadonlySet<string>;
}

const idOf = (key: AttemptKey) => `member-${attemptName(key)}`;

export class ProjectNetworks {
  readonly #deps: ProjectNetworksDeps;
  /** By attempt. It mirrors the records, so that the end of an ordinary attempt reads no file. */
  readonly #members = new Map<string, MemberRecord>();
  /** The last queued change of each project. */
  readonly #changes = new Map<string, Promise<unknown>>();
  readonly #applied = new Map<string, Applied>();
  #routes: NodeRoutes;
  /** Cancels the next check of the routers. Undefined if none is scheduled. */
  #cancelCheck: (() => void) | undefined;
  #isStopped = false;

  constructor(deps: ProjectNetworksDeps) {
    this.#deps = deps;
    this.#routes = deps.records.routes();
    for (const member of deps.records.members()) this.#members.set(member.id, member);
  }

  /** Removes the namespaces of attempts that no longer exist, and routers without members. Never rejects. */
  async recover(): Promise<void> {
    const { records, host } = this.#deps;
    const stale = [...this.#members.values()].filter(
      (member) => !isHeld(member, host.bootId) || !Directory.exists(member.directory),
    );
    await Promise.all(stale.map(({ key }) => this.leave(key)));
    await Promise.all(records.routers().map(({ project }) => this.#update(project)));
  }

  /** Stops checking the routers, and resolves when all queued changes have finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelCheck?.();
    await Promise.all(this.#changes.values());
  }

  /** Applies a new routing table. The failure of a router does not make this reject. */
  async setRoutes(routes: NodeRoutes): Promise<void> {
    if (JSON.stringify(routes) === JSON.stringify(this.#routes)) return;
    this.#routes = routes;
    const updates = this.#deps.records.routers().map(({ project }) => this.#update(project));
    this.#deps.records.write('routes', routes);
    await Promise.all(updates);
  }

  /**
   * Prepares the attempt's network namespace. Rejects with UNAVAILABLE, after which `leave` cleans up.
   * @param emptyPid A process in an empty namespace to use instead of a new one.
   */
  async join(launch: Launch, network: ProjectNetwork, emptyPid?: number): Promise<JoinedNetwork> {
    const { holder, address, container } =
      network.share === undefined
        ? await this.#inTurn(network.project, () => this.#create(launch, network, emptyPid))
        : await this.#share(launch, network);
    const hasResolver = async () =>
      (await socketsAt([resolverPort], ['udp'], holder.pid)).length > 0;
    if (!network.engine && !(await this.#until(hasResolver))) {
      throw new MusterError(
        'UNAVAILABLE',
        'the DNS resolver of the project network did not start',
        {
          details: 'the gateway of the node is not running; run muster doctor on the node',
        },
      );
    }
    return { pid: holder.pid, address, ...(container !== undefined && { container }) };
  }

  has(key: AttemptKey): boolean {
    return this.#members.has(idOf(key));
  }

  /** The attempts that use the network namespace of this one. */
  sharersOf(key: AttemptKey): readonly AttemptKey[] {
    const id = idOf(key);
    return [...this.#members.values()].filter((one) => one.sharedId === id).map((one) => one.key);
  }

  /** Removes the attempt's namespace, if it has one. Never rejects. */
  async leave(key: AttemptKey): Promise<void> {
    const member = this.#members.get(idOf(key));
    if (member === undefined) return;
    await this.#update(member.project, () => this.#remove(member));
  }

  async #create(launch: Launch, network: ProjectNetwork, emptyPid?: number): Promise<MemberRecord> {
    const { host, records, containers } = this.#deps;
    const { project } = network;
    const key = { taskId: launch.key.taskId, attempt: launch.key.attempt };
    const id = idOf(key);
    const taken = new Set(this.#localsOf(project).map((one) => one.address));
    const address =
      network.addresses?.[0] ??
      (launch.isService ? replicaAddress(key.taskId) : taskAddress(key.taskId, taken));
    const common = { ...network, id, key, directory: launch.directory };
    if (network.engine) {
      const started = await containers?.startNetworkContainer(launch, address);
      if (!started)
        throw new MusterError('UNSATISFIABLE', 'Docker’s networks require isolation container');
      const place = { holder: identityOf(host, started.pid), address: started.address };
      const member = { ...common, ...place, nameservers: [], container: started.name };
      this.#members.set(id, member);
      records.write(id, member);
      return member;
    }
    try {
      if (taken.has(address))
        throw new MusterError('UNAVAILABLE', `the address ${address} is in use in the project`);
      const router = await this.#routerOf(project);
      const container = await containers?.startNetworkContainer(launch, address);
      const holder = container
        ? identityOf(host, container.pid)
        : await createMemberNamespace(host, router.holder.pid, records.pathOf(id), emptyPid);
      const custom = launch.container?.dns?.filter((one) => !one.includes(':')) ?? [];
      const member: MemberRecord = {
        ...common,
        address,
        holder,
        nameservers: custom.length > 0 ? custom : network.internal ? [] : [egress.resolver],
        ...(container && { container: container.name }),
      };
      this.#members.set(id, member);
      if (!container) await applyMemberSettings(host, holder.pid);
      await Promise.all([
        loadRules(host, holder.pid, memberRules),
        connectMember(host, router.holder.pid, holder.pid, member),
      ]);
      await loadRules(host, holder.pid, clientRules)
        .then(() => configure(host, holder.pid, clientRoutes))
        .catch(() =>
          this.#deps.log.warn('no policy routing; clients appear as 192.0.0.8', { project }),
        );
      records.write(id, member);
      return member;
    } finally {
      await this.#apply(project);
    }
  }

  async #share(launch: Launch, { project, share, engine }: ProjectNetwork): Promise<MemberRecord> {
    const find = () => this.#localsOf(project, engine).findLast(({ names }) => names[0] === share);
    await this.#until(() => Promise.resolve(find() !== undefined));
    return await this.#inTurn(project, () => {
      const owner = find();
      if (owner === undefined) {
        throw new MusterError('UNAVAILABLE', `cannot share the network of the service ${share}`, {
          details: 'that service is not running on this node',
        });
      }
      const key = { taskId: launch.key.taskId, attempt: launch.key.attempt };
      const member = {
        ...owner,
        id: idOf(key),
        key,
        directory: launch.directory,
        sharedId: owner.id,
      };
      this.#members.set(member.id, member);
      this.#deps.records.write(member.id, member);
      return Promise.resolve(member);
    });
  }

  async #remove(member: MemberRecord): Promise<void> {
    const { host, records, containers } = this.#deps;
    if (this.#members.get(member.id) !== member) return;
    this.#members.delete(member.id);
    records.remove(member.id);
    if (member.sharedId !== undefined) return;
    const router = this.#findRouter(member.project);
    // An open socket can keep the namespace alive, and a restarted attempt reuses the device name.
    const removal = [`link delete dev ${memberDevice(member.address)}`];
    if (router) await configure(host, router.holder.pid, removal).catch(() => undefined);
    if (member.container !== undefined)
      await containers?.removeNetworkContainer(member.container, member);
    else if (isHeld(member, host.bootId)) stopHolder(member.holder);
  }

  #findRouter(project: string): RouterRecord | undefined {
    const router = this.#deps.records.router(routerId(project));
    return router && isHeld(router, this.#deps.host.bootId) ? router : undefined;
  }

  /** Schedules the replacement of routers that have failed. */
  #watchRouters(): void {
    if (this.#cancelCheck !== undefined || this.#isStopped || this.#members.size === 0) return;
    this.#cancelCheck = this.#deps.clock.after(routerCheckMs, () => {
      this.#cancelCheck = undefined;
      for (const project of new Set(this.#members.values().map((one) => one.project))) {
        const router = this.#findRouter(project);
        const isWorking = router !== undefined && hasEgress(router.holder);
        if (!isWorking && !this.#changes.has(project)) void this.#update(project);
      }
      this.#watchRouters();
    });
  }

  /**
   * Returns the project's router. If it was killed, a new router takes over its members. With root, that
   * also happens if only its slirp4netns was killed; see `restartEgress`.
   */
  async #routerOf(project: string): Promise<RouterRecord> {
    const found = this.#findRouter(project);
    const hasRange = found?.egress?.range === egress.range;
    if (found && hasRange && hasEgress(found.holder)) return found;
    const { host, records, log } = this.#deps;
    const id = routerId(project);
    if (found) {
      if (hasRange) log.warn('slirp4netns of a project has exited; restarting it', { project });
      if (hasRange && process.getuid?.() !== 0)
        return await restartEgress(host, found.holder).then(() => found);
      stopHolder(found.holder);
      records.remove(id);
    }
    const holder = await createRouter(host, records, id);
    const router = { id, project, holder, egress };
    this.#applied.delete(project);
    records.write(id, router);
    for (const member of this.#localsOf(project)) {
      if (!isHeld(member, host.bootId)) continue;
      await configure(host, member.holder.pid, ['link delete dev eth0']).catch(() => undefined);
      await connectMember(host, holder.pid, member.holder.pid, member);
    }
    return router;
  }

  #localsOf(project: string, engine = false): readonly MemberRecord[] {
    return [...this.#members.values()].filter(
      (member) =>
        member.project === project &&
        member.sharedId === undefined &&
        Boolean(member.engine) === engine,
    );
  }

  /** Makes a change and updates the router. Logs a failure, and never rejects. */
  async #update(project: string, change = () => Promise.resolve()): Promise<void> {
    await this.#inTurn(project, () => change().then(() => this.#apply(project))).catch(
      (error: unknown) => {
        const problem = error instanceof MusterError ? error.details : String(error);
        this.#deps.log.error('failed to update a project network', { project, problem });
      },
    );
  }

  /** Makes the router's rules and routes match the members, or removes a router that has none. */
  async #apply(project: string): Promise<void> {
    const { host, records } = this.#deps;
    const locals = this.#localsOf(project);
    if (locals.length === 0) {
      const unused = this.#findRouter(project);
      if (unused) stopHolder(unused.holder);
      this.#applied.delete(project);
      return records.remove(routerId(project));
    }
    this.#watchRouters();
    const { pid } = (await this.#routerOf(project)).holder;
    const services = servicesOf(project, this.#routes, locals);
    const rules = renderRules(services, locals);
    const remotes = new Set(
      services.flatMap(({ members }) => members.flatMap((one) => (one.remote ? one.address : []))),
    );
    const before = this.#applied.get(project);
    if (before?.rules === rules) return;
    this.#applied.delete(project);
    await loadRules(host, pid, rules);
    const known = before?.remotes ?? new Set<string>();
    const route = (verb: string) => (address: string) =>
      `route ${verb} ${address}/32 dev ${tunnelDevice} metric 1`;
    await configure(host, pid, [
      ...(before ? [] : [`route flush dev ${tunnelDevice}`]),
      ...[...known.difference(remotes)].map(route('delete')),
      ...[...remotes.difference(known)].map(route('replace')),
    ]);
    this.#applied.set(project, { rules, remotes });
  }

  #inTurn<Result>(project: string, change: () => Promise<Result>): Promise<Result> {
    const result = (this.#changes.get(project) ?? Promise.resolve()).then(change);
    const settled: Promise<unknown> = result
      .catch(() => undefined)
      .then(() => this.#changes.get(project) === settled && this.#changes.delete(project));
    this.#changes.set(project, settled);
    return result;
  }

  /** Resolves with false on timeout. */
  async #until(isDone: () => Promise<boolean>): Promise<boolean> {
    const { clock } = this.#deps;
    const deadline = clock.now() + waitMsMax;
    while (!(await isDone())) {
      if (clock.now() > deadline) return false;
      await pause(clock, pollMs);
    }
    return true;
  }
}
