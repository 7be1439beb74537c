/** The launch step for project networks. */

import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { ProjectNetwork } from '../../../domain/runtimes/project-network.ts';
import { MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import { readBootId } from '../../../lib/system/process-table.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import { findPrograms } from '../../exec-driver/host/programs.ts';
import { isContainerImage } from '../../images/image-store.ts';
import type { LaunchStep } from '../../launch-steps.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  JoinedNetwork,
  Launch,
  SetProjectRoutes,
} from '../../ports.ts';
import { isPrivileged } from '../../runtimes/engine/launch-options.ts';
import { runtimeFor } from '../../runtimes/model/runtimes.ts';
import { makeEmptyNetwork, openEgress, openExitPipe } from '../isolated-network.ts';
import { withResolver } from './model/container-network.ts';
import { renderRules } from './model/router-rules.ts';
import { configure, loadRules, type NamespaceHost } from './namespaces.ts';
import { ProjectNetworks, type ProjectNetworksDeps } from './project-networks.ts';

const hostnameLengthMax = 63;

type Deps = Omit<ProjectNetworksDeps, 'host'> & { readonly attemptsDirectory: string };

/**
 * Creates the network namespace of a project's member before the launch, passes it on as
 * `Launch.joinedNetwork`, and removes it when the attempt has ended.
 */
export function projectNetworksStep(
  driver: Pick<Driver, 'signal'>,
  deps: Deps,
): LaunchStep & { readonly setProjectRoutes: SetProjectRoutes } {
  let networks: ProjectNetworks | undefined;

  /**
   * Removes the attempt's namespace. The attempts that share it are killed, so that they restart in that
   * of the successor. Never rejects.
   */
  async function release(key: AttemptKey): Promise<void> {
    const sharers = networks?.sharersOf(key) ?? [];
    await Promise.allSettled(sharers.map((sharer) => driver.signal(sharer, 'SIGKILL')));
    await networks?.leave(key);
  }

  return {
    async start(next, events) {
      const { attemptsDirectory } = deps;
      const host = {
        attemptsDirectory,
        programs: findPrograms(),
        bootId: await readBootId(),
      };
      const started = new ProjectNetworks({ ...deps, host });
      networks = started;
      const problem = await findProblem(host);
      let tested = Promise.resolve(problem);
      const capabilities = await next({
        ...events,
        exited(key, exit) {
          if (!started.has(key)) return events.exited(key, exit);
          // A restarted attempt has the same address, so the old namespace must be gone first.
          void release(key).then(() => events.exited(key, exit));
        },
        changed(latest) {
          host.programs = findPrograms();
          tested = tested.then(async (before) => {
            const now = before === null ? null : await findProblem(host);
            events.changed?.(await withFeature(host, latest, now));
            return now;
          });
        },
      });
      await started.recover();
      return await withFeature(host, capabilities, problem);
    },
    async stop(next) {
      await next();
      await networks?.stop();
    },
    async launch(next, launch) {
      const { key, project, isolationLevel, network } = launch;
      if (project === undefined) return await next(launch);
      if (networks === undefined || !isSandboxed(isolationLevel) || network === 'host') {
        throw new MusterError('INVALID_ARGUMENT', 'a project network requires a sandbox', {
          details: `isolation level ${isolationLevel}, network ${network}`,
        });
      }
      if (networks.has(key))
        throw new MusterError('CONFLICT', 'this attempt already exists on this node');
      try {
        const named = withHostname(launch, project);
        const join = networks.join.bind(networks, named, project);
        const joinNetwork: Launch['joinNetwork'] = async ({ pid, userNamespace }) =>
          inNetwork(named, { ...(await join(pid)), userNamespace });
        await next(
          (await ownsNetwork(launch)) ? { ...named, joinNetwork } : inNetwork(named, await join()),
        );
      } catch (error) {
        await release(key);
        throw error;
      }
    },
    async adopt(next, key, directory) {
      const state = await next(key, directory);
      if (state === 'unknown') await release(key);
      return state;
    },
    async setProjectRoutes(routes) {
      if (networks) await networks.setRoutes(routes);
      else deps.records.write('routes', routes);
    },
  };
}

/** Whether the attempt has a user namespace that should own its network. See `createContainerNetwork`. */
async function ownsNetwork(launch: Launch): Promise<boolean> {
  const { hasOwnUsers, isEngine } = runtimeFor(
    launch.isolationLevel,
    isContainerImage(launch.image),
  );
  if (!hasOwnUsers || isEngine || isPrivileged(launch) || launch.project?.share !== undefined)
    return false;
  // Older kernels omit these parameters from a network that a user namespace owns.
  const paths = Object.keys(launch.container?.sysctls ?? {})
    .filter((name) => name.startsWith('net.core.'))
    .map((name) => `/proc/sys/${name.replaceAll('.', '/')}`);
  return paths.length === 0 || (await succeeds(runProgram('unshare', ['-Un', 'ls', ...paths])));
}

/** Gives a container the name of its service as the default host name. */
function withHostname(launch: Launch, { names: [name = ''] }: ProjectNetwork): Launch {
  const { takesContainerSettings } = runtimeFor(
    launch.isolationLevel,
    isContainerImage(launch.image),
  );
  if (launch.image === undefined || !takesContainerSettings) return launch;
  return {
    ...launch,
    container: { hostname: name.slice(0, hostnameLengthMax), ...launch.container },
  };
}

/** The container uses the project's resolver, which forwards to the servers in `container.dns`. */
function inNetwork(launch: Launch, joinedNetwork: JoinedNetwork): Launch {
  const container = launch.container && withResolver(launch.container, joinedNetwork.address);
  return { ...launch, joinedNetwork, ...(container && { container }) };
}

async function withFeature(
  host: NamespaceHost,
  capabilities: DriverCapabilities,
  routerProblem: string | null,
): Promise<DriverCapabilities> {
  const { networkFeatures = [], limitations, isolationLevels } = capabilities;
  // Project networks need outbound access. The sandbox has tested that, and `limitations` has any reason.
  const hasOutbound = networkFeatures.includes('outbound');
  if (!hasOutbound && !isolationLevels.includes('container')) return capabilities;
  const problem = routerProblem ?? (hasOutbound ? null : await findEgressProblem(host));
  if (problem === null)
    return { ...capabilities, networkFeatures: [...networkFeatures, 'projects'] };
  return {
    ...capabilities,
    limitations: [...limitations, { topic: 'project networks', reason: problem }],
  };
}

/** Tests the programs and kernel features that a router needs. Resolves with null if they work. */
async function findProblem(host: NamespaceHost): Promise<string | null> {
  if (host.programs.nft === undefined) return 'nft is not installed';
  const members = [{ address: '10.192.0.1', isReady: true }];
  const rules = renderRules([{ address: '10.128.0.1', names: [], networks: [], members }], []);
  try {
    const namespace = await makeEmptyNetwork(host.programs);
    await Promise.all([
      configure(host, namespace.pid, ['link add type veth']),
      loadRules(host, namespace.pid, rules),
    ]).finally(() => namespace.release());
    return null;
  } catch (error) {
    const { message, details = message } = toMusterError(error);
    return details.slice(0, 200);
  }
}

async function findEgressProblem(host: NamespaceHost): Promise<string | null> {
  try {
    using exitPipe = await openExitPipe(host);
    const namespace = await makeEmptyNetwork(host.programs, { hasEgress: true });
    await openEgress(host.programs, namespace.pid, undefined, exitPipe).finally(() =>
      namespace.release(),
    );
    return null;
  } catch (error) {
    const { message, details = message } = toMusterError(error);
    return details.slice(0, 200);
  }
}
