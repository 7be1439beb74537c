import { execute } from './execute.ts';
import { Machine } from './machine.ts';

/** A rule set that drops what goes from one port of the switch to another. */
const faultTable = `
table bridge faults {
  set blocked { type ifname . ifname; }
  chain between_ports { type filter hook forward priority 0; policy accept; iifname . oifname @blocked drop; }
}`;

/** A switch, and the cables of the machines that are plugged in. */
export class Lan {
  readonly #switch: Machine;
  /** Addresses stay with their machine when it is powered off. */
  readonly #ports = new Map<Machine, number>();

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
    return `10.77.0.${this.#portOf(machine)}`;
  }

  /** Gives a machine that was powered on its cable; it keeps the address it had. */
  async plugIn(machine: Machine): Promise<void> {
    const known = this.#ports.get(machine);
    const number = known ?? this.#ports.size + 1;
    this.#ports.set(machine, number);
    const port = `p${number}`;
    // The kernel takes its time to remove the cable of a machine that was powered off.
    if (known !== undefined) await this.#switch.execute('ip', ['link', 'delete', port]);
    const card = `peer name eth0 address ${hardwareAddress(number)} netns ${machine.firstPid}`;
    await ipOn(this.#switch, `link add ${port} master br0 up type veth ${card}`);
    const address = `address add ${this.addressOf(machine)}/24 dev eth0`;
    await ipOn(machine, address, 'link set eth0 up');
  }

  /** Pulls the cable out of the switch. Nobody is told: connections just fall silent. */
  async cut(machine: Machine): Promise<void> {
    await this.#switch.expect('ip', 'link', 'set', `p${this.#portOf(machine)}`, 'down');
  }

  async heal(machine: Machine): Promise<void> {
    await this.#switch.expect('ip', 'link', 'set', `p${this.#portOf(machine)}`, 'up');
  }

  /** Drops what one machine sends to another; the other direction works. */
  async dropOneWay(from: Machine, to: Machine): Promise<void> {
    await this.#fault('add', [[from, to]]);
  }

  async healOneWay(from: Machine, to: Machine): Promise<void> {
    await this.#fault('delete', [[from, to]]);
  }

  /** Puts these machines on a network of their own, among themselves. */
  async separate(apart: readonly Machine[]): Promise<void> {
    await this.#fault('add', this.#across(apart));
  }

  async reunite(apart: readonly Machine[]): Promise<void> {
    await this.#fault('delete', this.#across(apart));
  }

  /** As access points do that spare the air. */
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

  /** Frames with more bytes than this get lost on the way to and from the machine; nobody is told. */
  async limitFrames(machine: Machine, bytes: number): Promise<void> {
    await this.#switch.expect('ip', 'link', 'set', `p${this.#portOf(machine)}`, 'mtu', `${bytes}`);
  }

  async destroy(): Promise<void> {
    await this.#switch.powerOff();
  }

  #across(apart: readonly Machine[]): [Machine, Machine][] {
    const others = [...this.#ports.keys()].filter((machine) => !apart.includes(machine));
    return apart.flatMap((one): [Machine, Machine][] =>
      others.flatMap((other): [Machine, Machine][] => [
        [one, other],
        [other, one],
      ]),
    );
  }

  async #fault(endpoint: 'add' | 'delete', cables: readonly [Machine, Machine][]): Promise<void> {
    const pairs = cables.map(([from, to]) => `p${this.#portOf(from)} . p${this.#portOf(to)}`);
    const blocked = ['element', 'bridge', 'faults', 'blocked', `{ ${pairs.join(', ')} }`];
    await this.#switch.expect('nft', endpoint, ...blocked);
  }

  #portOf(machine: Machine): number {
    const number = this.#ports.get(machine);
    if (number === undefined) throw new Error(`${machine.name} has no cable`);
    return number;
  }
}

/** Only into the network of a machine: outside of the rest, the process ids of the others are known, too. */
async function ipOn(machine: Machine, ...lines: readonly string[]): Promise<void> {
  const inside = [`--target=${machine.firstPid}`, '--net', '--', 'ip', '-batch', '-'];
  const { exitCode, stderr } = await execute('nsenter', inside, { stdin: lines.join('\n') });
  if (exitCode !== 0) throw new Error(`${lines.join('; ')} on ${machine.name}: ${stderr}`);
}

/** The same after every start, as with a real card: neighbours keep what they have learnt. */
function hardwareAddress(number: number): string {
  return `02:4d:55:53:54:${number.toString(16).padStart(2, '0')}`;
}
