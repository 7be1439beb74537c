import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';

/** A mail as the server took it. */
export interface TakenMail {
  readonly from: string;
  readonly to: readonly string[];
  /** Header and body, without the dots of SMTP. */
  readonly content: string;
  /** What the client said to sign in; null: it did not. */
  readonly auth: string | null;
}

export interface TestSmtpServer {
  /** `smtp://127.0.0.1:PORT` */
  readonly address: string;
  readonly mails: readonly TakenMail[];
  /** Refuses mails from now on, with this answer; null: takes them again. */
  refuse(answer: string | null): void;
}

/** A small SMTP server (RFC 5321) that takes every mail. */
export async function testSmtpServer(t: TestContext): Promise<TestSmtpServer> {
  const mails: TakenMail[] = [];
  const sockets = new Set<Socket>();
  let refusal: string | null = null;
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => {});
    const session = new Session(socket, (mail) => {
      if (refusal !== null) return refusal;
      mails.push(mail);
      return '250 taken';
    });
    socket.setEncoding('utf8').on('data', (text: string) => session.heard(text));
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  return {
    address: `127.0.0.1:${port}`,
    mails,
    refuse: (answer) => {
      refusal = answer;
    },
  };
}

class Session {
  readonly #socket: Socket;
  readonly #take: (mail: TakenMail) => string;
  #rest = '';
  #data: string[] | null = null;
  #from = '';
  #to: string[] = [];
  #auth: string | null = null;

  constructor(socket: Socket, take: (mail: TakenMail) => string) {
    this.#socket = socket;
    this.#take = take;
    this.#answer('220 test ESMTP');
  }

  heard(text: string): void {
    const lines = (this.#rest + text).split('\r\n');
    this.#rest = lines.pop() ?? '';
    for (const line of lines) this.#line(line);
  }

  #line(line: string): void {
    if (this.#data === null) return this.#command(line);
    if (line !== '.') return void this.#data.push(line.replace(/^\./, ''));
    const content = this.#data.join('\n');
    this.#data = null;
    this.#answer(this.#take({ from: this.#from, to: this.#to, content, auth: this.#auth }));
  }

  #command(line: string): void {
    const [endpoint = '', rest = ''] = line.split(/[ :](.*)/s);
    switch (endpoint.toUpperCase()) {
      case 'EHLO':
        return this.#answer('250-test\r\n250 AUTH PLAIN');
      case 'AUTH':
        this.#auth = Buffer.from(rest.replace(/^PLAIN /, ''), 'base64').toString();
        return this.#answer('235 welcome');
      case 'MAIL':
        this.#from = addressIn(rest);
        this.#to = [];
        return this.#answer('250 ok');
      case 'RCPT':
        this.#to.push(addressIn(rest));
        return this.#answer('250 ok');
      case 'DATA':
        this.#data = [];
        return this.#answer('354 go on');
      case 'QUIT':
        this.#answer('221 bye');
        return void this.#socket.end();
      default:
        return this.#answer('502 not here');
    }
  }

  #answer(line: string): void {
    this.#socket.write(`${line}\r\n`);
  }
}

function addressIn(text: string): string {
  return /<([^>]*)>/.exec(text)?.[1] ?? '';
}
