/**
 * A virtual LAN for test machines, built from a Linux bridge and veth pairs, with fault injection.
 */
import { execute } from './execute.ts';
import { Machine } from './machine.ts';

/** nftables table that drops traffic between the pairs of switch ports in the set `blocked`. */
const faultTable = `
table bridge faults {
  set blocked { type ifname . ifname; }
  chain between_ports { type filter hook forward priority 0; policy accept; iifname . oifname @blocked drop; }
}`;

/** A switch and the machines connected to it. */
export class Lan {
  readonly #switch: Machine;
  /** Port number of each machine. It is retained across power cycles. */
  readonly #ports = new Map<Machine, number>();
  /** The last byte of each address that `renumber` has assigned. The default is the port number. */
  readonly #hostNumbers = new Map<Machine, number>();
  #nextHostNumber = 100;

  private constructor(machine: Machine) {
    this.#switch = machine;
  }

  static async create(directory: string): Promise<Lan> {
    const machine = new Machine('switch', directory);
    await machine.powerOn();
    await machine.expect('ip', 'link', 'add', 'br0', 'up', 'type', 'bridge');
    const rules = await machine.execute('nft', ['-f', '-'], { stdin: faultTable });
    if (rules.exitCode !== 0) throw new Error(rules.stderr);
    return new Lan(machine);
  }

  addressOf(machine: Machine): string {
    return `10.77.0.${this.#hostNumbers.get(machine) ?? this.#portOf(machine)}`;
  }

  /** Assigns an address that no machine has had. It applies when the machine is next plugged in. */
  renumber(machine: Machine): void {
    this.#hostNumbers.set(machine, this.#nextHostNumber++);
  }

  /** Connects a powered-on machine to the switch. A returning machine gets its previous address. */
  async plugIn(machine: Machine): Promise<void> {
    const known = this.#ports.get(machine);
    const number = known ?? this.#ports.size + 1;
    this.#ports.set(machine, number);
    const port = `p${number}`;
    // The kernel removes the veth pair of a powered-off machine asynchronously, so it may still
    // exist.
    if (known !== undefined) await this.#switch.execute('ip', ['link', 'delete', port]);
    const peerInterface = `peer name eth0 address ${hardwareAddress(number)} netns ${machine.firstPid}`;
    await ipOn(this.#switch, `link add ${port} master br0 up type veth ${peerInterface}`);
    const address = `address add ${this.addressOf(machine)}/24 dev eth0`;
    await ipOn(machine, address, 'link set eth0 up');
  }

  /** Takes the machine's switch port down. Its connections stall without being reset. */
  async cut(machine: Machine): Promise<void> {
    await this.#switch.expect('ip', 'link', 'set', `p${this.#portOf(machine)}`, 'down');
  }

  async heal(machine: Machine): Promise<void> {
    await this.#switch.expect('ip', 'link', 'set', `p${this.#portOf(machine)}`, 'up');
  }

  /** Drops packets from one machine to another. The reverse direction still works. */
  async dropOneWay(from: Machine, to: Machine): Promise<void> {
    await this.#fault('add', [[from, to]]);
  }

  async healOneWay(from: Machine, to: Machine): Promise<void> {
    await this.#fault('delete', [[from, to]]);
  }

  /** Partitions these machines from the rest. They can still reach each other. */
  async separate(partition: readonly Machine[]): Promise<void> {
    await this.#fault('add', this.#pairsAcross(partition));
  }

  async healSeparation(partition: readonly Machine[]): Promise<void> {
    await this.#fault('delete', this.#pairsAcross(partition));
  }

  /** Drops multicast to these groups, as some wireless access points do to save airtime. */
  async dropMulticast(groups: readonly ('239.77.77.77' | 'ff12::4d75:7374')[]): Promise<void> {
    const chain = 'type filter hook forward priority -1; policy accept;';
    const drops = groups.map((to) => `${to.includes(':') ? 'ip6' : 'ip'} daddr ${to} drop;`);
    const rules = `table bridge mute { chain ports { ${chain} ${drops.join(' ')} }; }`;
    const { exitCode, stderr } = await this.#switch.execute('nft', ['-f', '-'], { stdin: rules });
    if (exitCode !== 0) throw new Error(stderr);
  }

  async passMulticast(): Promise<void> {
    await this.#switch.expect('nft', 'delete', 'table', 'bridge', 'mute');
  }

  /** Silently drops frames larger than `bytes` to and from the machine. */
  async limitFrames(machine: Machine, bytes: number): Promise<void> {
    await this.#switch.expect('ip', 'link', 'set', `p${this.#portOf(machine)}`, 'mtu', `${bytes}`);
  }

  async destroy(): Promise<void> {
    await this.#switch.powerOff();
  }

  #pairsAcross(partition: readonly Machine[]): [Machine, Machine][] {
    const others = [...this.#ports.keys()].filter((machine) => !partition.includes(machine));
    return partition.flatMap((one): [Machine, Machine][] =>
      others.flatMap((other): [Machine, Machine][] => [
        [one, other],
        [other, one],
      ]),
    );
  }

  async #fault(action: 'add' | 'delete', directions: readonly [Machine, Machine][]): Promise<void> {
    const pairs = directions.map(([from, to]) => `p${this.#portOf(from)} . p${this.#portOf(to)}`);
    const blocked = ['element', 'bridge', 'faults', 'blocked', `{ ${pairs.join(', ')} }`];
    await this.#switch.expect('nft', action, ...blocked);
  }

  #portOf(machine: Machine): number {
    const number = this.#ports.get(machine);
    if (number === undefined) throw new Error(`${machine.name} is not connected to the LAN`);
    return number;
  }
}

/**
 * Runs `ip` commands in the machine's network namespace only, so that host PIDs can still identify
 * other machines.
 */
async function ipOn(machine: Machine, ...lines: readonly string[]): Promise<void> {
  const inside = [`--target=${machine.firstPid}`, '--net', '--', 'ip', '-batch', '-'];
  const { exitCode, stderr } = await execute('nsenter', inside, { stdin: lines.join('\n') });
  if (exitCode !== 0) throw new Error(`${lines.join('; ')} on ${machine.name}: ${stderr}`);
}

/**
 * Returns a MAC address that is stable across restarts, so that the peers' ARP caches stay valid.
 */
function hardwareAddress(number: number): string {
  return `02:4d:55:53:54:${number.toString(16).padStart(2, '0')}`;
}
