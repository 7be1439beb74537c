/** Detects and installs the system packages that tests and benchmarks use. */
import { spawnSync } from 'node:child_process';
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { basename, delimiter, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { run } from './run.js';

export const condaPrefix = fileURLToPath(
  new URL('../../node_modules/.cache/conda', import.meta.url),
);
/** The distribution's restic comes first on the PATH. */
export const currentRestic = join(condaPrefix, 'bin/restic');

/**
 * The directories of the packages that are unpacked and not installed. An installed kernel would change how
 * the machine boots, and every test node would boot a guest. chrony would replace the machine's time service.
 */
const unpackedRoots = {
  'linux-image-amd64': fileURLToPath(new URL('../../node_modules/.cache/kernel', import.meta.url)),
  chrony: fileURLToPath(new URL('../../node_modules/.cache/chrony', import.meta.url)),
};
export const chronyd = join(unpackedRoots.chrony, 'usr/sbin/chronyd');

/**
 * Package names, each with a program that shows it is installed. Checking for the program
 * also works on distributions that name the package differently.
 */
export const systemPackages = /** @type {const} */ ({
  acl: 'setfacl',
  actionlint: 'actionlint',
  age: 'age',
  apptainer: 'apptainer',
  attr: 'setfattr',
  'avahi-daemon': 'avahi-daemon',
  bindfs: 'bindfs',
  binutils: 'ld',
  bubblewrap: 'bwrap',
  busybox: 'busybox',
  'ca-certificates': 'update-ca-certificates',
  caddy: 'caddy',
  cargo: 'cargo',
  chromium: 'chromium',
  'chromium-headless-shell': 'chromium-headless-shell',
  chrony: chronyd,
  clinfo: 'clinfo',
  containerd: 'containerd',
  'containernetworking-plugins': '/usr/lib/cni/ptp',
  cosign: 'cosign',
  curl: 'curl',
  'dask-jobqueue': 'dask',
  'default-jdk-headless': 'javac',
  'dnsmasq-base': 'dnsmasq',
  'docker-compose': 'docker-compose',
  'docker-registry': 'docker-registry',
  'docker.io': 'dockerd',
  e2fsprogs: 'mkfs.ext4',
  'environment-modules': '/usr/share/modules/init/bash',
  'etcd-server': 'etcd',
  faketime: 'faketime',
  file: 'file',
  fish: 'fish',
  'g++': 'g++',
  garage: 'garage',
  'golang-go': 'go',
  grpcurl: 'grpcurl',
  haproxy: 'haproxy',
  imagemagick: 'identify',
  iproute2: 'ip',
  iptables: 'iptables',
  jupyterlab: 'jupyter-lab',
  kmod: 'depmod',
  'kubernetes-client': 'kubectl',
  'kubernetes-helm': 'helm',
  'kubernetes-node': 'kubelet',
  'kubernetes-server': 'kube-apiserver',
  'libmpich-dev': 'libmpich.so',
  'libnss3-tools': 'certutil',
  'libssl-dev': '/usr/include/openssl/ssl.h',
  // A crate in Debian's registry.
  'librust-native-tls-dev': 'native-tls',
  lintian: 'lintian',
  // See `testKernel`.
  'linux-image-amd64': 'vmlinuz',
  'llama.cpp=*=cpu*': 'llama-server',
  'mariadb-client-core': 'my_print_defaults',
  'mariadb-server-core': 'mariadbd',
  mergerfs: 'mergerfs',
  'mesa-vulkan-drivers': '/usr/share/vulkan/icd.d',
  // Older versions do not accept OTLP, and the solver would choose one to keep PyTorch current.
  'mlflow>=3.6': 'mlflow',
  mmdebstrap: 'mmdebstrap',
  mpich: 'hydra_pmi_proxy',
  munge: 'munged',
  mypy: 'mypy',
  nftables: 'nft',
  'nghttp2-client': 'h2load',
  keepalived: 'keepalived',
  nginx: 'nginx',
  'openmpi-bin': 'mpiexec.openmpi',
  openssl: 'openssl',
  parallel: 'parallel',
  parsl: 'process_worker_pool.py',
  pebble: 'pebble',
  pgbouncer: 'pgbouncer',
  'pocl-opencl-icd': '/usr/share/pocl',
  podman: 'podman',
  postgresql: 'pg_ctlcluster',
  powershell: 'pwsh',
  prometheus: 'promtool',
  pyflakes3: 'pyflakes3',
  python3: 'python3',
  // See `pythonModules`.
  'python3-aiosmtpd': 'aiosmtpd',
  'python3-cloudpickle': 'cloudpickle',
  'python3-distributed': 'distributed',
  'python3-joblib': 'joblib',
  'python3-mpi4py': 'mpi4py',
  'python3-pandas': 'pandas',
  'python3-partd': 'partd',
  'python3-venv': 'ensurepip',
  'pytorch-cpu': 'torchrun',
  'python3-pip': 'pip',
  'python3-sklearn': 'sklearn',
  'libpython3.11-testsuite': 'test.test_concurrent_futures',
  'qemu-system-arm': 'qemu-system-aarch64',
  'qemu-system-x86': 'qemu-system-x86_64',
  'r-base-core': 'Rscript',
  'redis-server': 'redis-server',
  rclone: 'rclone',
  restic: 'restic',
  'restic>=0.18': currentRestic,
  rsync: 'rsync',
  'openssh-client': 'ssh',
  'openssh-sftp-server': '/usr/lib/openssh/sftp-server',
  'openssh-server': 'sshd',
  sqlite3: 'sqlite3',
  strace: 'strace',
  rsyslog: 'rsyslogd',
  'rsyslog-gnutls': 'rsyslog/lmnsd_gtls.so',
  'libnss-wrapper': 'libnss_wrapper.so',
  runc: 'runc',
  'rust-clippy': 'cargo-clippy',
  s6: 's6-svscan',
  serf: 'serf',
  shellcheck: 'shellcheck',
  wget: 'wget',
  skopeo: 'skopeo',
  slirp4netns: 'slirp4netns',
  'slurm-client': 'sbatch',
  slurmctld: 'slurmctld',
  slurmd: 'slurmd',
  slurmdbd: 'slurmdbd',
  snakemake: 'snakemake',
  // A module of conda-forge's Python.
  submitit: 'submitit',
  'systemd-container': 'systemd-nspawn',
  tini: 'tini-static',
  'tinyproxy-bin': 'tinyproxy',
  'util-linux': 'setpriv',
  uv: 'uv',
  'vulkan-tools': 'vulkaninfo',
  wine: 'wine',
  wrk: 'wrk',
  zsh: 'zsh',
});

/** @typedef {keyof typeof systemPackages} PackageName */

/** The packages that contain no program. Their entry in `systemPackages` is a Python module. */
const pythonModules = new Set([
  'libpython3.11-testsuite',
  'python3-aiosmtpd',
  'python3-cloudpickle',
  'python3-distributed',
  'python3-joblib',
  'python3-mpi4py',
  'python3-pandas',
  'python3-partd',
  'python3-pip',
  'python3-sklearn',
  'python3-venv',
]);

/** The packages that Debian lacks. They come from conda-forge, if micromamba is installed. */
export const condaPackages = new Set([
  'actionlint',
  'apptainer',
  'cosign',
  'dask-jobqueue',
  'docker-compose',
  'garage',
  'grpcurl',
  'jupyterlab',
  'kubernetes-client',
  'kubernetes-helm',
  'kubernetes-node',
  'kubernetes-server',
  'llama.cpp=*=cpu*',
  'mlflow>=3.6',
  'parsl',
  'powershell',
  'pytorch-cpu',
  'restic>=0.18',
  'submitit',
  'uv',
]);

const kernelPackage = 'linux-image-amd64';

/** Returns the path of the kernel for microVMs, if it is present. */
export function testKernel() {
  const boot = join(unpackedRoots[kernelPackage], 'boot');
  const name = (existsSync(boot) ? readdirSync(boot) : []).find((it) => it.startsWith('vmlinuz-'));
  return name === undefined ? undefined : join(boot, name);
}

/** Directories of system programs, which are not on every user's PATH. */
const systemDirectories = ['/usr/local/sbin', '/usr/sbin', '/sbin'];

/**
 * Returns PATH with the system directories added and version manager shims removed. A shim script
 * takes ten times as long to start as Python itself.
 */
export function systemPath() {
  const directories = (process.env.PATH ?? '').split(delimiter);
  return [
    ...directories.filter((directory) => basename(directory) !== 'shims'),
    ...systemDirectories,
    // Node.js may have been on the PATH only as a shim.
    dirname(process.execPath),
    join(condaPrefix, 'bin'),
  ].join(delimiter);
}

/** @param {readonly PackageName[]} names */
export function missingPackages(names) {
  return names.filter((name) => {
    if (/^[^/].*\.so$/.test(systemPackages[name])) return !hasLibrary(systemPackages[name]);
    if (systemPackages[name].startsWith('/')) return !existsSync(systemPackages[name]);
    if (name === 'librust-native-tls-dev') return !hasCrate(systemPackages[name]);
    if (name === 'submitit') return !hasPythonModule(name, join(condaPrefix, 'bin/python'));
    if (pythonModules.has(name)) return !hasPythonModule(systemPackages[name]);
    return name === kernelPackage ? testKernel() === undefined : !isOnPath(systemPackages[name]);
  });
}

/** @param {string} name */
function hasCrate(name) {
  const registry = '/usr/share/cargo/registry';
  return existsSync(registry) && readdirSync(registry).some((it) => it.startsWith(`${name}-`));
}

/** @param {string} name */
function hasPythonModule(name, python = 'python3') {
  const program = `import importlib.util, sys; sys.exit(not importlib.util.find_spec("${name}"))`;
  const env = { ...process.env, PATH: systemPath() };
  return spawnSync(python, ['-c', program], { env }).status === 0;
}

/** @param {string} path Relative to an architecture's library directory. */
function hasLibrary(path) {
  const directories = ['.', '../lib64', ...(existsSync('/usr/lib') ? readdirSync('/usr/lib') : [])];
  return directories.some((name) => existsSync(join('/usr/lib', name, path)));
}

/**
 * Returns the reason why this user cannot install the packages on this machine, if there is one.
 *
 * @param {readonly PackageName[]} names
 */
export function whyNotInstallable(names) {
  const fromConda = names.filter((name) => condaPackages.has(name));
  if (fromConda.length > 0 && !isOnPath('micromamba')) {
    return `micromamba is needed to install ${fromConda.join(', ')} from conda-forge`;
  }
  const fromDebian = names.filter((name) => !condaPackages.has(name));
  if (fromDebian.length === 0) return undefined;
  if (!existsSync('/etc/debian_version') || !isOnPath('apt-get')) {
    const contents = fromDebian.map((name) => systemPackages[name]).join(', ');
    return `these are Debian's package names; install the packages that provide ${contents}`;
  }
  return process.getuid?.() === 0 ? undefined : 'only root can install packages';
}

/**
 * Installs packages without enabling or starting their services. See `ensurePackages`, which asks first.
 *
 * @param {readonly PackageName[]} names
 * @returns {Promise<string | undefined>} the reason for failure, or undefined on success
 */
export async function installPackages(names) {
  const fromConda = names.filter((name) => condaPackages.has(name));
  const fromDebian = names.filter((name) => !condaPackages.has(name) && !(name in unpackedRoots));
  const condaError = fromConda.length > 0 ? await installFromConda(fromConda) : undefined;
  const debianError = fromDebian.length > 0 ? await installFromDebian(fromDebian) : undefined;
  let unpackError;
  for (const [name, root] of Object.entries(unpackedRoots))
    if (names.some((it) => it === name)) unpackError ??= await unpack(name, root);
  return debianError ?? condaError ?? unpackError;
}

/**
 * @param {string} name
 * @param {string} root
 */
async function unpack(name, root) {
  const cwd = `${root}.new`;
  // The kernel's package only depends on that of the current version.
  const files =
    name === kernelPackage ? `"$(apt-cache depends ${name} | sed -n 's/^ *Depends: //p')"` : name;
  const script = `apt-get -q download ${files} && dpkg-deb -x ./*.deb root`;
  const download = () => {
    rmSync(cwd, { recursive: true, force: true });
    mkdirSync(cwd, { recursive: true });
    return run('sh', ['-c', script], { env: process.env, minutesMax: 10, cwd });
  };
  let { exitCode } = await download();
  if (exitCode !== 0) {
    // The package lists may be missing or out of date.
    await aptGet(['update']);
    ({ exitCode } = await download());
  }
  if (exitCode === 0) {
    rmSync(root, { recursive: true, force: true });
    renameSync(join(cwd, 'root'), root);
  }
  rmSync(cwd, { recursive: true, force: true });
  return exitCode === 0 ? undefined : `downloading ${name} failed with status ${exitCode}`;
}

/** @param {readonly PackageName[]} names */
async function installFromConda(names) {
  const action = existsSync(join(condaPrefix, 'conda-meta')) ? 'install' : 'create';
  const args = [action, '--yes', '--prefix', condaPrefix, '--channel', 'conda-forge', ...names];
  // micromamba omits the packages that the environment's uv lists. Until the environment has a Python of
  // its own, uv would list those of the machine's.
  const env = { ...process.env, UV_PYTHON: condaPrefix };
  const { exitCode } = await run('micromamba', args, { env, minutesMax: 10 });
  return exitCode === 0 ? undefined : `micromamba exited with status ${exitCode}`;
}

/** @param {readonly PackageName[]} names */
async function installFromDebian(names) {
  const install = ['install', '-y', '--no-install-recommends', '--no-remove', ...names];
  if ((await aptGet(install)).exitCode === 0) return undefined;
  // The package lists may be missing or out of date.
  await aptGet(['update']);
  const second = await aptGet(install);
  if (second.exitCode === 0) return undefined;
  return /^E: .*/m.exec(second.output)?.[0] ?? `apt-get exited with status ${second.exitCode}`;
}

/**
 * The PATH of the packages' installation scripts. Its first directory replaces the programs with which
 * Debian enables and starts services. Unlike `policy-rc.d`, this leaves nothing to undo afterwards.
 */
const maintainerScriptPath = [
  fileURLToPath(new URL('no-services', import.meta.url)),
  ...['/usr/sbin', '/usr/bin', '/sbin', '/bin'],
].join(delimiter);

/** @param {readonly string[]} args */
function aptGet(args) {
  const options = ['DPkg::Lock::Timeout=120', `DPkg::Path=${maintainerScriptPath}`];
  return run('apt-get', ['-q', ...options.flatMap((option) => ['-o', option]), ...args], {
    env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive', NEEDRESTART_SUSPEND: 'yes' },
    // An interrupted dpkg needs a manual repair, and the peers take over ten minutes on a busy machine.
    minutesMax: 60,
  });
}

/** @param {string} program */
function isOnPath(program) {
  return systemPath()
    .split(delimiter)
    .some((directory) => {
      try {
        accessSync(resolve(directory, program), constants.X_OK);
        return true;
      } catch {
        return false;
      }
    });
}
