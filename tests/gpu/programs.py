"""The programs that the tests and the benchmark run on a real GPU: programs.py NAME [ARGUMENT…]."""

import http.server
import json
import os
import signal
import sys
import time

import torch


def take(gibibytes):
    return torch.empty(int(gibibytes * 2**30), dtype=torch.uint8, device="cuda")


def most_of_the_gpu():
    return take(0.7 * torch.cuda.mem_get_info()[1] / 2**30)


def device():
    """Chooses its device as training scripts do."""
    name = "cuda" if torch.cuda.is_available() else "cpu"
    print(name, torch.ones(42, device=name).sum().item())


def hold(gibibytes, seconds="0", delay="0"):
    time.sleep(float(delay))
    block = take(float(gibibytes))
    print("holding", block.numel())
    time.sleep(float(seconds))


def loader():
    data = torch.utils.data.TensorDataset(torch.ones(512, 3, 96, 96))
    batches = torch.utils.data.DataLoader(data, 64, num_workers=2, pin_memory=True, timeout=60)
    print(sum(len(images.cuda()) for (images,) in batches))


def nccl():
    torch.distributed.init_process_group("nccl")
    total = torch.ones(1, device="cuda")
    torch.distributed.all_reduce(total)
    print("ranks:", int(total.item()))
    torch.distributed.destroy_process_group()


def resume():
    """Counts steps, and continues from a checkpoint."""
    path = os.path.join(os.environ["MUSTER_CHECKPOINT"], "step")
    step = int(open(path).read()) if os.path.exists(path) else 0
    block = most_of_the_gpu()

    def save(*_):
        with open(path, "w") as file:
            file.write(str(step))
        sys.exit(143)

    signal.signal(signal.SIGTERM, save)
    print("starting at step", step)
    while step < 100:
        block[:4096] += 1
        step += 1
        time.sleep(0.1)


def serve():
    block = most_of_the_gpu().fill_(1)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"%d" % block[:42].sum().item())

    http.server.HTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()


def train(rate, steps="1000"):
    """One run of a sweep: a small convolutional network on random images."""
    nn = torch.nn
    torch.manual_seed(0)
    images, labels = torch.randn(4096, 3, 32, 32).cuda(), torch.randint(10, (4096,)).cuda()
    blocks = [
        layer
        for inputs, outputs in [(3, 32), (32, 64), (64, 128)]
        for layer in (nn.Conv2d(inputs, outputs, 3, 2, 1), nn.BatchNorm2d(outputs), nn.ReLU())
    ]
    model = nn.Sequential(*blocks, nn.Flatten(), nn.Linear(2048, 10)).cuda()
    optimizer = torch.optim.SGD(model.parameters(), float(rate), momentum=0.9)
    for step in range(int(steps)):
        batch = slice(step % 32 * 128, (step % 32 + 1) * 128)
        loss = nn.functional.cross_entropy(model(images[batch]), labels[batch])
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
    print(json.dumps({"rate": rate, "loss": loss.item()}))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
