/** Turns the self-test of the runtimes into one finding for each feature, with its remedy. */

import { tooFewUids } from '../../../cluster/install/model/uid-map.ts';
import { gpuFailures, gpuRuntimeText } from '../../../domain/runtimes/gpu-runtimes.ts';
import type { Limitation } from '../../../domain/runtimes/limitation.ts';
import { optRemedy } from '../../../domain/runtimes/opt-directories.ts';
import type { SelfTest, StorageTest } from '../../../domain/runtimes/self-test.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';
import type { MachineFacts } from './facts.ts';
import { type Finding, issue, ok } from './finding.ts';

const setup = 'run: sudo muster setup';

export function diagnoseFeatures(test: SelfTest | null, machine: MachineFacts): readonly Finding[] {
  if (test === null) {
    const fix =
      'run muster doctor on a running worker, as the user who started it; after an upgrade, restart it first';
    return [issue('note', 'isolation', 'the results of the self-test are not available', fix)];
  }
  if (!test.isolation_levels.includes('none')) {
    const { message, suggestion } =
      machine.isRoot && !machine.hasTaskUids
        ? tooFewUids
        : { message: 'tasks cannot run', suggestion: setup };
    return [issue('blocker', 'isolation', message, suggestion, test.notes)];
  }
  const hasSandbox = test.isolation_levels.includes('sandbox');
  const unconfined = 'helper processes have reduced confinement: unshare is missing';
  return [
    sandboxFinding(test, machine),
    limitsFinding(test),
    ...(machine.programs.unshare ? [] : [issue('warning', 'confinement', unconfined, setup)]),
    ...(hasSandbox ? [networkFinding(test, machine)] : []),
    projectFinding(test),
    imageFinding(test),
    ...(test.gpus ?? []).map(gpuFinding),
    ...(hasSandbox || test.can_confine ? (test.hidden_on_path ?? []) : []).map((name) =>
      issue(
        'note',
        'programs',
        `/opt/${name} is on the node's PATH, but tasks cannot see it`,
        optRemedy([name]),
      ),
    ),
    ...reasonsOn(test, 'cpu quota').map((reason) =>
      issue(
        'note',
        'limits',
        'the CPU limits of containers are rounded up to whole CPUs',
        'use a kernel with CONFIG_CFS_BANDWIDTH and the cpu and cpuset controllers',
        [reason],
      ),
    ),
    ...(test.storage ?? []).map(storageFinding),
    ...(machine.hasVirtualIp ? [virtualIpFinding(machine)] : []),
    microvmFinding(test, machine),
  ];
}

function storageFinding({ feature, problems }: StorageTest): Finding {
  if (feature === 'tasks')
    return problems.length === 0
      ? ok(feature, 'a task with an input runs')
      : issue(
          'blocker',
          feature,
          'a task with an input fails',
          'fix this cause, and run muster doctor again',
          problems,
        );
  const [success, advice] =
    feature === 'served shares'
      ? [
          'the kernel supports NFS',
          'use a kernel with the modules nfsd and nfsv4, and install iproute2',
        ]
      : ['the programs run in their sandbox', setup];
  return problems.length === 0
    ? ok(feature, `${feature}: ${success}`)
    : issue('note', feature, `${feature} cannot work`, advice, problems);
}

function virtualIpFinding({ programs }: MachineFacts): Finding {
  return programs.keepalived
    ? ok('virtual IP', 'virtual IP: keepalived runs')
    : issue('warning', 'virtual IP', 'virtual IP cannot work without keepalived', setup);
}

function reasonsOn({ limitations = [] }: SelfTest, topic: Limitation['topic']): string[] {
  return limitations.filter((one) => one.topic === topic).map(({ reason }) => reason);
}

function sandboxFinding(test: SelfTest, { sandboxSettings }: MachineFacts): Finding {
  const uid = test.has_own_uids ? 'a separate user per attempt' : 'tasks run as the daemon user';
  if (test.isolation_levels.includes('sandbox')) return ok('isolation', `sandbox, ${uid}`);
  const summary = `tasks cannot be sandboxed${test.can_confine ? ', so Landlock confines those of admins' : ''}`;
  const reasons = reasonsOn(test, 'sandbox');
  if (reasons.length === 0)
    return issue('warning', 'isolation', summary, 'raise worker.isolation_max', test.notes);
  const fix =
    sandboxSettings.length > 0
      ? `allow user namespaces: add ${sandboxSettings.join(' and ')} to /etc/sysctl.d/muster.conf, and run: sudo sysctl --system`
      : `${setup}; in LXC, enable nesting; in Docker, use the settings in deploy/compose.yaml`;
  return issue('warning', 'isolation', summary, fix, [...reasons, ...reasonsOn(test, 'landlock')]);
}

function limitsFinding(test: SelfTest): Finding {
  const reasons = reasonsOn(test, 'limits');
  if (test.limits.startsWith('cgroup') && !reasons.some((it) => it.includes('controller')))
    return ok('limits', `CPU and memory limits use ${test.limits}`, reasons);
  const fix = test.has_own_uids
    ? 'enable the cgroup controllers cpu, memory and pids; on Raspberry Pi OS, add cgroup_enable=memory to cmdline.txt'
    : setup;
  return issue('note', 'limits', 'CPU and memory limits do not cover a whole task', fix, reasons);
}

function networkFinding(test: SelfTest, { canOpenTun }: MachineFacts): Finding {
  const rule =
    'only the work of admins falls back to the host network, unless you set worker.host_network = "everyone"';
  if (!test.network_features.includes('outbound')) {
    const fix = canOpenTun
      ? setup
      : 'run sudo modprobe tun && sudo chmod 666 /dev/net/tun, or pass that device to the container; then run muster system restart';
    return issue('warning', 'task network', '--network uses the host network', fix, [
      ...reasonsOn(test, 'network'),
      rule,
    ]);
  }
  return test.network_features.includes('ports')
    ? ok('task network', '--network gives a task its own network namespace')
    : issue('note', 'task network', 'tasks and services with ports use the host network', setup, [
        rule,
      ]);
}

function projectFinding(test: SelfTest): Finding {
  if (test.network_features.includes('projects'))
    return ok('projects', 'Compose projects get their own networks');
  const [reason = 'project networks need a container engine, or a sandbox with outbound access'] =
    reasonsOn(test, 'project networks');
  if (test.network_features.includes('engine') && test.isolation_levels.includes('container'))
    return ok('projects', 'Compose projects get their own networks from Docker', [
      `replicas, ipam and named networks are unavailable (${reason}); ${setup}`,
    ]);
  return issue('warning', 'projects', 'Compose projects cannot run', setup, [reason]);
}

function imageFinding(test: SelfTest): Finding {
  const engineProblems = reasonsOn(test, 'container');
  const repair = 'start or repair the container engine';
  if (test.isolation_levels.includes('container')) {
    if (engineProblems.length > 0)
      return issue(
        'warning',
        'containers',
        'the container engine works only in part',
        repair,
        engineProblems,
      );
    if (test.isolation_levels.includes('sandbox') && test.oci_features.includes('container'))
      return ok('containers', 'admins’ images run in the container engine, and others in runc');
    const summary =
      'admins’ images run in the container engine, but runc is unavailable for others';
    return issue('note', 'containers', summary, setup, reasonsOn(test, 'images'));
  }
  if (!test.isolation_levels.includes('sandbox'))
    return issue('warning', 'containers', 'images cannot run', setup, engineProblems);
  const hasRunc = test.oci_features.includes('container');
  const { summary, imageLimits } = runtimeFor('sandbox', hasRunc);
  const details = [
    ...engineProblems,
    ...reasonsOn(test, 'images'),
    ...(imageLimits ? [imageLimits] : []),
  ];
  if (engineProblems.length > 0)
    return issue(
      'note',
      'containers',
      `the container engine does not work, so images run ${summary}`,
      repair,
      details,
    );
  if (hasRunc) return ok('containers', 'images run in runc containers');
  const fix = `${setup}; if runc or the kernel is too old, install Docker or Podman`;
  return issue('note', 'containers', `images run ${summary}`, fix, details);
}

function gpuFinding({ name, tests }: NonNullable<SelfTest['gpus']>[number]): Finding {
  const failures = gpuFailures(tests);
  const fix =
    "install the driver's libraries and reboot; with SELinux, run: sudo setsebool -P container_use_devices on; without root, join the groups render and video, or run: sudo muster setup";
  if (failures.length > 0)
    return issue('warning', 'gpu', `${name} is not offered to every task`, fix, failures);
  if (tests.some(({ state }) => state === 'pending'))
    return issue('note', 'gpu', `${name} is still being tested`, 'run muster doctor again');
  return ok(
    'gpu',
    `${name} works ${tests.map(({ runtime }) => gpuRuntimeText[runtime]).join(', ')}`,
  );
}

/** MicroVMs are optional, so a machine without their packages has no issue. */
function microvmFinding(test: SelfTest, { microvm, hasApt }: MachineFacts): Finding {
  if ('problem' in microvm) {
    const { problem, packages } = microvm;
    if (packages.length === 0) return ok('microvm', `microVMs are not available: ${problem}`);
    const install = hasApt ? 'apt-get install' : 'install the equivalent of';
    const summary = `microVMs are not available; to enable them: ${install} ${packages.join(' ')}`;
    return ok('microvm', summary, [problem]);
  }
  if (!test.isolation_levels.includes('microvm')) {
    const fix = 'they need a running node with a sandbox, and worker.isolation_max = "microvm"';
    return issue('note', 'microvm', 'microVMs are not offered', fix, reasonsOn(test, 'microvm'));
  }
  const mode = microvm.hasKvm ? 'KVM if a test boot succeeds' : 'emulation (no access to /dev/kvm)';
  return ok('microvm', `microVMs boot ${microvm.kernel} with ${mode}`);
}
