/** Makes the kernel close the connection of a client that has vanished, which frees its regions. */
import { memoryLimits } from '../../domain/memory/limits.ts';
import { openCLibrary } from '../../lib/system/libc.ts';

/** Linux constants. See tcp(7). */
const linux = {
  SOL_SOCKET: 1,
  SO_KEEPALIVE: 9,
  SOL_TCP: 6,
  TCP_KEEPIDLE: 4,
  TCP_KEEPINTVL: 5,
  TCP_USER_TIMEOUT: 18,
} as const;
const idleSeconds = 60;
/** The interval of unanswered probes. The kernel checks the time limit only when it sends one. */
const retrySeconds = 15;

const openLibc = () =>
  openCLibrary({ setsockopt: { args: ['int', 'int', 'int', 'ptr', 'int'], returns: 'int' } });
let libc: ReturnType<typeof openLibc> | undefined;

/**
 * The runtime's keepalive does not suffice. It gives up after ten seconds of probes, so a short outage could
 * free a region, and it does not apply while a response is unacknowledged.
 */
export function closeAfterSilence(fd: number): void {
  const { setsockopt } = (libc ??= openLibc());
  const set = (level: number, option: number, value: number) =>
    setsockopt(fd, level, option, Int32Array.of(value), 4);
  set(linux.SOL_TCP, linux.TCP_KEEPIDLE, idleSeconds);
  set(linux.SOL_TCP, linux.TCP_KEEPINTVL, retrySeconds);
  set(linux.SOL_TCP, linux.TCP_USER_TIMEOUT, memoryLimits.memorySilentSeconds * 1000);
  set(linux.SOL_SOCKET, linux.SO_KEEPALIVE, 1);
}
