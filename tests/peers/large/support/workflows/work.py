"""The work of every workflow. It reports its host, and waits until the test has cut that host's power."""
import os
import socket
import sys
import time


def square(number):
    open(f"started.{socket.gethostname()}", "w").close()
    while not os.path.exists("continue"):
        time.sleep(0.5)
    return number * number


if __name__ == "__main__":
    first = int(sys.argv[1])
    print(square(first), square(first + 1))
