"""What goes over loopback between some ports, as an eavesdropper sees it. Needs root."""

import socket
import struct
import threading

ETH_P_IP = 0x0800
SO_RCVBUFFORCE = 33
UDP, TCP = 17, 6


class Capture:
    """Packets of IPv4 from or to these ports, from now until `stop`."""

    def __init__(self, ports):
        self.ports = set(ports)
        self.payloads = []  # (protocol, destination port, bytes)
        self.socket = socket.socket(
            socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_IP))
        self.socket.bind(("lo", ETH_P_IP))
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        self.socket.settimeout(0.1)
        self.goes_on = True
        self.thread = threading.Thread(target=self.receive)
        self.thread.start()

    def receive(self):
        while self.goes_on:
            try:
                packet, address = self.socket.recvfrom(1 << 16)
            except TimeoutError:
                continue
            if address[2] != socket.PACKET_OUTGOING:  # each packet is there twice
                self.keep(packet)

    def keep(self, packet):
        protocol, header = packet[9], 4 * (packet[0] & 15)
        source, destination = struct.unpack_from(">HH", packet, header)
        if protocol in (UDP, TCP) and self.ports & {source, destination}:
            data = header + (8 if protocol == UDP else 4 * (packet[header + 12] >> 4))
            self.payloads.append((protocol, destination, packet[data:]))

    def stop(self):
        self.goes_on = False
        self.thread.join()
        self.socket.close()

    def datagrams_to(self, port):
        return [data for protocol, to, data in self.payloads if protocol == UDP and to == port]

    def everything(self):
        """In the order of arrival; a word of one write is in one piece."""
        return b"".join(data for _, _, data in self.payloads)
