/**
 * Keeps path-based file system calls out of privileged code. A task or an image can put a symbolic link
 * or a FIFO anywhere in a path that it influences, so that code uses `Directory` instead.
 */
import { type Finding, isTest, lineAt, matchesByLine, type SourceFile } from './source.ts';

const privileged = /^src\/(core\/task-files|execution|privileged)\/.*\.ts$/;
/** Code in a directory of this name, or in a file with this prefix, runs only in a confined process. */
const confined = /\/confined[/-]/;

/** Files that may use paths, each with the reason. The rule reports entries that are not needed. */
export const pathExemptions: Readonly<Record<string, string>> = {
  'src/core/task-files/blob-store.ts': 'only the daemon writes to the store, and names are hashes',
  'src/core/task-files/work-files.ts': 'runs in the daemon, and opens only files of its blob cache',
  'src/privileged/client/remote-driver.ts':
    'runs in the daemon, and opens only files of its blob cache',
  'src/core/task-files/file-systems.ts':
    'opens nothing: it reads links to select a mount, and queries only mount points',
  'src/core/task-files/path-directory.ts':
    'runs only on Windows and macOS, with the same rights as a task',
  'src/execution/runtimes/portable/job-object.ts':
    'runs only on Windows and macOS, with the same rights as a task',
  'src/execution/runtimes/portable/portable-driver.ts':
    'runs only on Windows and macOS, with the same rights as a task',
  'src/execution/runtimes/portable/runner.ts':
    'runs only on Windows and macOS, with the same rights as a task',
  'src/execution/exec-driver/host/host.ts':
    "creates the driver's own directory and checks its ancestors",
  'src/execution/exec-driver/items/item-ledger.ts':
    'changes only directories that no task can write',
  'src/execution/exec-driver/items/small-trees.ts':
    'acts on single names in directories that it holds open',
  'src/execution/mounts/check-mounts.ts':
    'inspects a path in a shared directory, asynchronously because the file system may hang',
  'src/execution/mounts/disk-failure.ts':
    'opens only files in /sys and /proc, and queries mount points',
  'src/execution/mounts/mount-stage.ts':
    'creates mount points in a directory that only root can write',
  'src/execution/mounts/mounted-directories.ts':
    'only compares the inode of a mounted path, asynchronously because a disk may hang',
  'src/execution/mounts/nfs/exports.ts':
    'keeps a table and a socket in a directory that only root can write',
  'src/execution/mounts/nfs/support.ts':
    'reads the list of kernel modules, and the owner of a share',
  'src/execution/volumes/freezer.ts':
    'uses /proc, cgroups and a list that only the driver can write',
  'src/execution/exec-driver/host/uid-range.ts':
    "claims under /run, and the driver's own directory",
  'src/execution/runtimes/host/supervisor.ts': 'runs as the user of its attempt, and reads /proc',
  'src/execution/runtimes/host/temporary-link.ts':
    'creates and removes one link with a random name, and never follows it',
  'src/execution/network/host-names.ts': 'reads /etc/hosts and /etc/resolv.conf',
  'src/execution/runtimes/bubblewrap/packaged-etc.ts':
    "only compares the files that dpkg's database names with their digests",
  'src/execution/runtimes/bubblewrap/public-copy.ts':
    'reads single names in directories that it holds open, and writes where no task can',
  'src/execution/runtimes/bubblewrap/sandbox-etc.ts': "writes to the driver's own directory",
  'src/execution/runtimes/bubblewrap/system-view.ts': 'lists system directories',
  'src/execution/network/network-namespaces.ts': 'port records in a private directory',
  'src/execution/network/isolated-network.ts': 'resolves the link /etc/resolv.conf',
  'src/execution/network/namespace-sockets.ts': 'opens /dev/net/tun',
  'src/execution/network/projects/records.ts':
    'records in a directory that only the driver can write',
  'src/execution/runtimes/engine/engine.ts':
    "builds a test container in the driver's own directory",
  'src/execution/images/cache/cache-files.ts':
    'runs in the daemon, which alone writes to the cache',
  'src/execution/images/cache/downloads.ts': 'runs in the daemon, which alone writes to the cache',
  'src/execution/images/cache/image-cache.ts':
    'runs in the daemon, which alone writes to the cache',
  'src/execution/images/registry-login.ts':
    "reads Docker's settings in the home directory of the node's owner",
  'src/execution/network/socket-server.ts':
    'creates sockets in directories that only root can write',
  'src/privileged/startup/data-directory.ts':
    'sets up the data directory before the daemon drops root',
  'src/privileged/startup/public-program.ts':
    "copies Muster's own code to a directory that root owns",
  'src/privileged/startup/supervisor.ts':
    'keeps one record in a directory that only root can write',
  'src/execution/gpu/host-driver.ts': 'reads system directories that only root can write',
  'src/execution/gpu/self-test.ts': 'runs in an attempt',
  'src/execution/gpu/test-image.ts': 'runs in the daemon, and reads the C library',
  'src/execution/runtimes/runc/host-files.ts':
    "reads /etc, and inspects devices that the machine's owner allows",
  'src/execution/runtimes/runc/mount-helper.ts':
    'writes to its own new tmpfs, and opens sources through Directory',
  'src/core/task-files/handover-server.ts': 'runs in the daemon, and removes only its own socket',
  'src/execution/pty/libc.ts': 'opens terminal devices, after checking that they are on devpts',
  'src/execution/pty/run-command.ts': 'opens files that the driver names, in its own directory',
};

/** Exports of `node:fs` that take no path. */
const pathless =
  /^(constants|(close|read|readv|write|writev|f(stat|chmod|chown|truncate|sync))(Sync)?)$/;

/**
 * A literal first argument that names a kernel file. It must not continue through a link to a process's
 * root, working directory or open files.
 */
const kernelPath =
  /^\(\s*(['`])\/(?:proc|sys)\/(?![^'`]*\b(?:root|cwd|fd\/[^/'`]+\/))[^'`]*\1\s*[,)]/;

const advice =
  'use Directory (src/lib/linux/directory.ts), or move the code into a confined process';

/** Finds path-based calls in privileged code, and exemptions that are no longer needed. */
export function privilegedPaths(
  files: readonly SourceFile[],
  exemptions = pathExemptions,
): readonly Finding[] {
  const findings = files
    .filter(({ path }) => privileged.test(path) && !isTest(path) && !confined.test(path))
    .flatMap(pathCalls);
  const stale = Object.keys(exemptions)
    .filter((path) => !findings.some((finding) => finding.path === path))
    .map((path) => ({ path, line: 1, message: 'remove this file from pathExemptions' }));
  return [...findings.filter(({ path }) => !Object.hasOwn(exemptions, path)), ...stale];
}

function pathCalls({ path, text }: SourceFile): readonly Finding[] {
  const namedImport = /^import (type )?\{([^}]*)\} from '(?:node:)?fs(?:\/promises)?';/gm;
  const blank = (match: string) => match.replace(/[^\n]/g, ' ');
  const code = text
    .replace(namedImport, blank)
    .replace(/\/\*\*[^]*?\*\/|(?<=^|\s)\/\/ .*/gm, blank);
  const names = [...text.matchAll(namedImport)]
    .flatMap(([, isType, list = '']) => (isType ? [] : list.split(',')))
    .map((entry) => entry.trim().split(' as '))
    .filter(([name = '']) => name !== '' && !name.startsWith('type ') && !pathless.test(name))
    .map((entry) => entry.at(-1));
  const uses = names.flatMap((name) =>
    [...code.matchAll(new RegExp(`(?<![\\w#]|[^.]\\.)${name}\\b`, 'g'))]
      .filter((use) => !kernelPath.test(code.slice(use.index + use[0].length)))
      .map((use) => [use[0], lineAt(code, use.index)] as const),
  );
  const otherRoutes =
    /['"](?:node:)?fs(?:\/promises)?['"]|Bun\.write\b|Bun\.file\((?:['`]|join\()|from '[^']*\/confined\//g;
  return [...uses, ...matchesByLine(code, otherRoutes)].map(([found, line]) => ({
    path,
    line,
    message: `${found}: ${advice}`,
  }));
}
