/** A network namespace with an SSH server, behind a link whose rate can be limited. It needs root. */
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { until } from '../../tests/support/until.ts';

/** RFC 2544 reserves this range for benchmarks. */
export const linkAddresses = { near: '198.18.77.1', far: '198.18.77.2' } as const;
const device = 'muster-bench';

/** @param directory It has the key pair `key`, which the server uses and accepts. */
export async function startSlowLink(cleanup: AsyncDisposableStack, directory: string) {
  const { near, far } = linkAddresses;
  const options = `-h ${directory}/key -o StrictModes=no -o AuthorizedKeysFile=${directory}/key.pub`;
  // With another home, root's `.bashrc` does not slow each of a peer's commands.
  const script = `mount -t tmpfs tmpfs /run && mkdir -m 755 /run/sshd &&
    exec /usr/sbin/sshd -D -f /dev/null -o PidFile=none -o SetEnv=HOME=${directory} ${options}`;
  // The namespace and the link end with this process.
  const server = spawn('unshare', ['--net', '--mount', 'sh', '-c', script], { stdio: 'ignore' });
  cleanup.defer(() => void server.kill());
  await until('sshd listens', () => {
    const read = (name: string) => readFileSync(`/proc/${server.pid}/${name}`, 'utf8');
    return read('comm') === 'sshd\n' && read('net/tcp').includes(':0016 ');
  });
  const enter = ['nsenter', '--net', `--target=${server.pid}`];
  const onBothEnds = (commandOf: (address: string) => string) => {
    execFileSync('sh', ['-ec', commandOf(near)]);
    execFileSync('env', [...enter, 'sh', '-ec', `ip link set lo up; ${commandOf(far)}`]);
  };
  const peer = ['peer', 'name', device, 'netns', String(server.pid)];
  execFileSync('ip', ['link', 'add', device, 'type', 'veth', ...peer]);
  onBothEnds((address) => `ip address add ${address}/30 dev ${device}; ip link set ${device} up`);
  return {
    /** The words that run a command at the far end. */
    enter,
    /** Limits each direction, or removes the limit. */
    setRate(this: void, bytesPerSecond: number | undefined): void {
      const discipline = bytesPerSecond
        ? `tbf rate ${Math.round(bytesPerSecond)}bps burst 32k latency 20ms`
        : 'pfifo';
      onBothEnds(() => `tc qdisc replace dev ${device} root ${discipline}`);
    },
  };
}
