/**
 * Opens a node's published ports in ufw or firewalld, and closes them afterwards. It runs as root.
 *
 * A port is opened only if the gateway listens on it, and only to the networks in the owner's consent. A
 * Compose file therefore cannot expose another program by publishing its port.
 */
import { type Socket, socketsAt } from '../../execution/network/listening-sockets.ts';
import { nextBackoffMs } from '../../lib/backoff.ts';
import { shellWords } from '../../lib/command-text.ts';
import { isLoopback } from '../../lib/ip-address.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { describeFailure, runProgram } from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { UndoScript } from '../../lib/system/undo-script.ts';
import { readConsent } from './firewall-consent.ts';
import {
  type FirewallConsent,
  type Listener,
  openedPortsPath,
  publishingRules,
  replacesOwnersRule,
} from './model/firewall.ts';

/** The delays between checks. The gateway listens soon after a change, or later if the port was in use. */
const checks = { firstMs: 250, maxMs: 15_000 };

type Ports = Readonly<Record<Listener['protocol'], readonly number[]>>;

export class NodeFirewall {
  readonly #home: string;
  readonly #clock: Clock;
  readonly #record = new UndoScript(openedPortsPath);
  /** The undo lines of the rules known to be in place. After a crash, a recorded one may be missing. */
  readonly #added = new Set<string>();
  #ports: Ports = { tcp: [], udp: [] };
  #work = Promise.resolve();
  #cancelCheck = () => {};
  #lastProblem = '';

  constructor(home: string, clock: Clock) {
    this.#home = home;
    this.#clock = clock;
  }

  /** Resolves after the first update of the firewall. A failure is logged, and the update is repeated. */
  setPublishedPorts(ports: Ports, log: Log): Promise<void> {
    this.#ports = ports;
    return this.#check(checks.firstMs, log);
  }

  #check(nextMs: number, log: Log): Promise<void> {
    const check = async () => {
      this.#cancelCheck();
      const consent = await readConsent(this.#home);
      if (consent === null) return;
      const problem = await this.#update(consent).catch(describeFailure);
      if (problem && problem !== this.#lastProblem)
        log.error('cannot update the firewall for the published ports', { problem });
      this.#lastProblem = problem;
      if (!problem && this.#ports.tcp.length + this.#ports.udp.length === 0) return;
      const again = () => void this.#check(nextBackoffMs(checks, nextMs), log);
      this.#cancelCheck = this.#clock.after(nextMs, again);
    };
    return (this.#work = this.#work.then(check));
  }

  /** Resolves with the error of the last command that failed, or with an empty string. */
  async #update(consent: FirewallConsent): Promise<string> {
    const rules = publishingRules(consent, await gatewayListeners(this.#ports));
    const wanted = new Map(rules.map((rule) => [shellWords(rule.undo), rule]));
    const missing = [...wanted].filter(([line]) => !this.#added.has(line));
    const hasUfwChanges = consent.firewall === 'ufw' && missing.length > 0;
    const existing = hasUfwChanges ? await runProgram('ufw', ['show', 'added']) : '';
    let problem = '';
    const remember = (error: unknown) => (problem = describeFailure(error));
    // Add first, so that a port stays open while its range changes.
    for (const [line, rule] of missing) {
      if (replacesOwnersRule(rule, existing)) this.#added.add(line);
      else await this.#record.apply(rule).then(() => this.#added.add(line), remember);
    }
    for (const line of this.#added.difference(wanted)) this.#added.delete(line);
    for (const line of await this.#record.lines())
      if (!wanted.has(line)) await this.#record.undo(line).catch(remember);
    return problem;
  }
}

async function gatewayListeners(ports: Ports): Promise<readonly Listener[]> {
  const found = (['tcp', 'udp'] as const).map(async (protocol) => {
    const sockets = await socketsAt(ports[protocol], [protocol, `${protocol}6`]);
    const others = sockets.filter(
      ({ uid, address }) => uid !== serviceUids.gateway && !isLoopback(address),
    );
    return sockets
      .filter(
        (own) => own.uid === serviceUids.gateway && !others.some((other) => overlap(own, other)),
      )
      .map(({ port, address }) => ({ port, protocol, address }));
  });
  return (await Promise.all(found)).flat();
}

function overlap(a: Socket, b: Socket): boolean {
  const isWildcard = ({ address }: Socket) => address === '::' || address === '0.0.0.0';
  return a.port === b.port && (a.address === b.address || isWildcard(a) || isWildcard(b));
}
