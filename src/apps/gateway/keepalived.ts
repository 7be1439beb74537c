/** Runs keepalived, which elects one holder of the virtual IP with VRRP. This needs root. */
import { BlockList } from 'node:net';
import { networkInterfaces } from 'node:os';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { findProgram, startProgram, systemPath } from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import script from './keepalived.sh' with { type: 'text' };

/** keepalived stops unless the daemon repeats its offer within this time. */
const offerMs = 5000;

/** Returns the implementation of `OfferVirtualIp` for the address that the machine's owner has configured. */
export function keepalivedFor(address: string | null, clock: Clock): () => Promise<boolean> {
  let stop: (() => void) | undefined;
  let cancelExpiry = () => {};
  let failure: string | undefined;

  function start(ip: string): void {
    if (!findProgram('keepalived', systemPath))
      throw unusable('keepalived is not installed; run: sudo muster setup');
    const name = interfaceFor(ip);
    // With `nopreempt`, a node that returns does not take the address back, which would drop connections.
    const config = `vrrp_instance muster {
      version 3
      state BACKUP
      nopreempt
      interface ${name}
      virtual_router_id ${Number(ip.split('.')[3]) || 255}
      garp_master_refresh 30
      virtual_ipaddress {
        ${ip}/32
      }
    }`;
    const args = ['--mount', 'sh', '-c', script, 'sh', ip, name, String(serviceUids.vrrp), config];
    const child = startProgram('unshare', args, {
      cwd: '/',
      env: { PATH: systemPath },
      detached: true,
    });
    let output = '';
    child.stdout.resume();
    child.stderr.on('data', (chunk) => (output = `${output}${chunk}`.slice(-300)));
    let isExpected = false;
    const ended = () => {
      stop = undefined;
      if (!isExpected) failure = `keepalived has exited: ${output.trim()}`;
    };
    child.on('error', ended).on('exit', ended);
    stop = () => {
      isExpected = true;
      child.stdin.on('error', () => {}).end();
    };
  }

  return async () => {
    if (address === null) throw unusable('gateway.virtual_ip is not set');
    const problem = failure;
    failure = undefined;
    if (problem !== undefined) throw unusable(problem);
    if (stop === undefined) start(address);
    cancelExpiry();
    cancelExpiry = clock.after(offerMs, () => stop?.());
    return Object.values(networkInterfaces()).some((all) =>
      all?.some((one) => one.address === address),
    );
  };
}

function interfaceFor(ip: string): string {
  const candidates = Object.entries(networkInterfaces()).flatMap(([name, all = []]) =>
    all.flatMap(({ family, internal, address, cidr }) => {
      if (family !== 'IPv4' || internal || !cidr || cidr.endsWith('/32')) return [];
      if (address === ip) throw unusable('it is the machine’s own address; choose an unused one');
      const subnet = new BlockList();
      subnet.addSubnet(address, Number(cidr.split('/')[1]));
      return subnet.check(ip) && /^[\w.-]+$/.test(name) ? name : [];
    }),
  );
  if (candidates[0] === undefined) throw unusable('no interface is in its subnet');
  return candidates[0];
}

const unusable = (message: string) => new MusterError('UNSATISFIABLE', message);
