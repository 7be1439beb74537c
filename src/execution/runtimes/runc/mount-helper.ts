/**
 * The subprocess that carries out mount plans. Each line of stdin is a `MountOrder`, and each line of stdout
 * is null or an error message, in JSON. It runs as root, and reads no file of an image or a task. It is a
 * separate process because it changes its namespaces, and mount(8) supports ID-mapped mounts only since
 * util-linux 2.39.
 */

import { read } from 'bun:ffi';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { getSystemErrorName } from 'node:util';
import { Directory } from '../../../lib/linux/directory.ts';
import {
  attachMount,
  cloneMount,
  type Descriptor,
  descriptor,
  setMountAttributes,
} from '../../../lib/linux/mount-api.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';
import { runProgramSync } from '../../../lib/system/programs.ts';
import { deviceNumbers } from '../../exec-driver/host/device-numbers.ts';
import {
  bundleDirectory,
  type MountOrder,
  type MountPlan,
  type PlannedBind,
  plainRootDirectory,
} from './model/mount-plan.ts';

/** From linux/mount.h, sched.h, prctl.h and securebits.h. */
const linux = {
  MS_RDONLY: 1,
  MS_NOSUID: 2,
  MS_NODEV: 4,
  MS_NOEXEC: 8,
  CLONE_FS: 0x200,
  PR_SET_SECUREBITS: 28,
  SECBIT_NO_SETUID_FIXUP: 4,
} as const;

const libc = openCLibrary({
  mount: { args: ['ptr', 'ptr', 'ptr', 'u64', 'ptr'], returns: 'int' },
  unshare: { args: ['int'], returns: 'int' },
  setns: { args: ['int', 'int'], returns: 'int' },
  prctl: { args: ['int', 'u64', 'u64', 'u64', 'u64'], returns: 'int' },
  setfsuid: { args: ['int'], returns: 'int' },
  setfsgid: { args: ['int'], returns: 'int' },
  __errno_location: { args: [], returns: 'ptr' },
});
// oxlint-disable-next-line eslint/no-underscore-dangle -- the C library's name
const errno = libc.__errno_location();
const cString = (text: string) => Buffer.from(`${text}\0`);

function mount(type: string, target: string, flags: number, options = ''): void {
  fs.mkdirSync(target, { recursive: true });
  const name = cString(type);
  if (libc.mount(name, cString(target), name, flags, cString(options)) === 0) return;
  const code = errno ? read.i32(errno, 0) : 0;
  throw new Error(
    `cannot mount ${type}: ${code > 0 ? getSystemErrorName(-code) : 'unknown error'}`,
  );
}

/** Runs `action` with another uid and gid for file access, and with all capabilities. */
function withFileIds(id: number, action: () => void): void {
  if (libc.prctl(linux.PR_SET_SECUREBITS, linux.SECBIT_NO_SETUID_FIXUP, 0, 0, 0) !== 0)
    throw new Error('cannot set the secure bits, which needs CAP_SETPCAP');
  const become = (it: number) => void [libc.setfsuid(it), libc.setfsgid(it)];
  become(id);
  using _ = { [Symbol.dispose]: () => become(0) };
  action();
}

function attach(bind: PlannedBind, userNamespace: Descriptor | undefined): void {
  using base = Directory.open(bind.base);
  using source = descriptor(base.openPath(bind.path));
  using tree = cloneMount(source.fd);
  try {
    const { isReadOnly, isMapped } = bind;
    setMountAttributes(tree, { isReadOnly, ...(isMapped && userNamespace && { userNamespace }) });
  } catch {
    throw new Error(`the file system of ${bind.base} has no ID-mapped mounts`);
  }
  const target = join(bundleDirectory, bind.name);
  if (fs.fstatSync(source.fd).isDirectory()) fs.mkdirSync(target);
  else fs.writeFileSync(target, '');
  attachMount(tree.fd, target);
}

function carryOut(plan: MountPlan): void {
  const { rootId, userNamespace, binds, hasRoot, files, sysctls, devices = [] } = plan;
  using namespace =
    userNamespace === undefined ? undefined : descriptor(fs.openSync(userNamespace, 'r'));
  const { MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_RDONLY } = linux;
  const owner = `uid=${rootId},gid=${rootId}`;
  // Limit the size of the tmpfs, because the container can write to some of its files.
  mount('tmpfs', bundleDirectory, MS_NOSUID | MS_NODEV, `mode=700,size=64m,${owner}`);
  for (const bind of binds) attach(bind, namespace);
  const at = (name: string) => join(bundleDirectory, name);
  for (const [name, text] of Object.entries(files)) {
    fs.writeFileSync(at(name), text);
    fs.chownSync(at(name), rootId, rootId);
  }
  for (const [name, value] of Object.entries(sysctls)) {
    try {
      fs.writeFileSync(`/proc/sys/${name.replaceAll('.', '/')}`, value, { flag: 'r+' });
    } catch {
      throw new Error(`cannot set the sysctl ${name} to ${value} in the container's network`);
    }
  }
  if (devices.length > 0) mount('tmpfs', at('devices'), MS_NOSUID | MS_NOEXEC, 'mode=755,size=4k');
  for (const [index, path] of devices.entries()) {
    const { major, minor } = deviceNumbers(fs.statSync(path).rdev);
    runProgramSync('mknod', [
      '-m',
      '666',
      at(`devices/${index}`),
      'c',
      String(major),
      String(minor),
    ]);
  }
  if (!hasRoot) return;
  const top = binds.some(({ name }) => name === 'layer') ? 'layer' : 'attempt';
  // With `metacopy`, a file that is taken from the upper layer could lack its content.
  const options = `lowerdir=${at('image')},upperdir=${at(top)}/upper,workdir=${at(top)}/work,index=off,metacopy=off`;
  // An overlay writes with the ids of its mounter, which must exist in an ID-mapped layer.
  if (top === 'layer') withFileIds(rootId, () => mount('overlay', at('rootfs'), MS_NODEV, options));
  // Without `volatile`, unmounting would flush the node's whole file system.
  else mount('overlay', at('rootfs'), MS_NODEV, plan.isDurable ? options : `${options},volatile`);
  using root = descriptor(fs.openSync(at('rootfs'), 'r'));
  using plainRoot = cloneMount(root.fd);
  fs.mkdirSync(plainRootDirectory);
  attachMount(plainRoot.fd, plainRootDirectory);
  mount('sysfs', at('sys'), MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC);
}

/** Moves this thread to the namespaces of a process. Other threads stay, so all calls must be synchronous. */
function enter(pid: number): void {
  for (const kind of ['net', 'mnt']) {
    using namespace = descriptor(fs.openSync(`/proc/${pid}/ns/${kind}`, 'r'));
    // A thread that shares its root directory cannot change its mount namespace.
    if (libc.unshare(linux.CLONE_FS) !== 0 || libc.setns(namespace.fd, 0) !== 0)
      throw new Error(`cannot enter the container's ${kind} namespace`);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  let problem = null;
  try {
    // The parent process is root and wrote the line.
    const { pid, plan } = JSON.parse(line) as MountOrder;
    enter(pid);
    carryOut(plan);
    // Staying would keep the container's mounts alive.
    enter(process.ppid);
  } catch (error) {
    problem = error instanceof Error ? error.message : String(error);
  }
  fs.writeSync(1, `${JSON.stringify(problem)}\n`);
}
