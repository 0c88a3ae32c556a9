//! One end of an encrypted connection, with the handshake and the ciphers of the
//! crate `snow`, driven by lines on standard input. Bytes are hexadecimal.
//!
//!     connect ADDR PSK PREAMBLE PROLOGUE   as the connecting node
//!     listen PSK PREAMBLE PROLOGUE         as the accepting node: answers the port
//!     accept                               waits for the connection
//!     send PLAIN [COUNT]                   that many messages, each with these bytes
//!     receive BYTES                        so many decrypted bytes

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use serde_json::{json, Value};
use snow::{Builder, HandshakeState, TransportState};

const PROTOCOL: &str = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";
const REKEY_MESSAGES: u64 = 65536;
const MESSAGE_BYTES: usize = 65535;
const PATIENCE: Duration = Duration::from_secs(20);

type Failure = Box<dyn std::error::Error>;

struct Connection {
    stream: BufReader<TcpStream>,
    transport: TransportState,
    sent: u64,
    received: u64,
    plain: Vec<u8>, // decrypted and not asked for yet
}

struct Acceptor {
    listener: TcpListener,
    words: Vec<Vec<u8>>, // key, preamble, prologue
}

#[derive(Default)]
struct State {
    connection: Option<Connection>,
    acceptor: Option<Acceptor>,
}

fn bytes(hex: &str) -> Result<Vec<u8>, Failure> {
    (0..hex.len())
        .step_by(2)
        .map(|at| Ok(u8::from_str_radix(&hex[at..at + 2], 16)?))
        .collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn builder(words: &[Vec<u8>]) -> Result<Builder<'_>, Failure> {
    let psk = words[0].as_array().ok_or("the key must have 32 bytes")?;
    Ok(Builder::new(PROTOCOL.parse()?).psk(0, psk)?.prologue(&words[2])?)
}

fn write_message(stream: &mut impl Write, message: &[u8]) -> io::Result<()> {
    stream.write_all(&(message.len() as u16).to_be_bytes())?;
    stream.write_all(message)
}

fn read_message(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut message = vec![0; u16::from_be_bytes(length) as usize];
    stream.read_exact(&mut message)?;
    Ok(message)
}

fn write_handshake(noise: &mut HandshakeState, stream: &mut impl Write) -> Result<(), Failure> {
    let mut message = [0; 64];
    let size = noise.write_message(&[], &mut message)?;
    Ok(write_message(stream, &message[..size])?)
}

fn connected(stream: BufReader<TcpStream>, noise: HandshakeState) -> Result<Connection, Failure> {
    Ok(Connection {
        stream,
        transport: noise.into_transport_mode()?,
        sent: 0,
        received: 0,
        plain: Vec::new(),
    })
}

fn connect(words: &[&str]) -> Result<Connection, Failure> {
    let keys = words[1..].iter().map(|word| bytes(word)).collect::<Result<Vec<_>, _>>()?;
    let mut stream = TcpStream::connect(words[0])?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut noise = builder(&keys)?.build_initiator()?;
    stream.write_all(&keys[1])?;
    write_handshake(&mut noise, &mut stream)?;
    let mut stream = BufReader::new(stream);
    noise.read_message(&read_message(&mut stream)?, &mut [])?;
    connected(stream, noise)
}

fn accept(acceptor: &Acceptor) -> Result<Connection, Failure> {
    let (stream, _) = acceptor.listener.accept()?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut stream = BufReader::new(stream);
    let mut preamble = vec![0; acceptor.words[1].len()];
    stream.read_exact(&mut preamble)?;
    if preamble != acceptor.words[1] {
        return Err(format!("another preamble: {}", hex(&preamble)).into());
    }
    let mut noise = builder(&acceptor.words)?.build_responder()?;
    noise.read_message(&read_message(&mut stream)?, &mut [])?;
    write_handshake(&mut noise, stream.get_mut())?;
    connected(stream, noise)
}

impl Connection {
    fn send(&mut self, plain: &[u8], count: u64) -> Result<(), Failure> {
        let mut message = vec![0; MESSAGE_BYTES];
        for _ in 0..count {
            if self.sent > 0 && self.sent % REKEY_MESSAGES == 0 {
                self.transport.rekey_outgoing();
            }
            self.sent += 1;
            let size = self.transport.write_message(plain, &mut message)?;
            write_message(self.stream.get_mut(), &message[..size])?;
        }
        Ok(())
    }

    fn receive(&mut self, size: usize) -> Result<Vec<u8>, Failure> {
        let mut plain = vec![0; MESSAGE_BYTES];
        while self.plain.len() < size {
            if self.received > 0 && self.received % REKEY_MESSAGES == 0 {
                self.transport.rekey_incoming();
            }
            self.received += 1;
            let message = read_message(&mut self.stream)?;
            let size = self.transport.read_message(&message, &mut plain)?;
            self.plain.extend_from_slice(&plain[..size]);
        }
        Ok(self.plain.drain(..size).collect())
    }
}

impl State {
    fn answer(&mut self, line: &str) -> Result<Value, Failure> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["connect", ref rest @ ..] => self.connection = Some(connect(rest)?),
            ["listen", ref rest @ ..] => {
                let listener = TcpListener::bind("127.0.0.1:0")?;
                let port = listener.local_addr()?.port();
                let words = rest.iter().map(|word| bytes(word)).collect::<Result<_, _>>()?;
                self.acceptor = Some(Acceptor { listener, words });
                return Ok(json!({ "port": port }));
            }
            ["accept"] => {
                let acceptor = self.acceptor.as_ref().ok_or("nothing listens")?;
                self.connection = Some(accept(acceptor)?);
            }
            ["send", plain, ref rest @ ..] => {
                let count = rest.first().map_or(Ok(1), |count| count.parse())?;
                self.connection()?.send(&bytes(plain)?, count)?;
            }
            ["receive", size] => {
                let plain = self.connection()?.receive(size.parse()?)?;
                return Ok(json!({ "plain": hex(&plain) }));
            }
            _ => return Err("there is no such command".into()),
        }
        Ok(json!({}))
    }

    fn connection(&mut self) -> Result<&mut Connection, Failure> {
        self.connection.as_mut().ok_or_else(|| "there is no connection".into())
    }
}

fn main() -> io::Result<()> {
    let mut state = State::default();
    for line in io::stdin().lock().lines() {
        let answer = state
            .answer(&line?)
            .unwrap_or_else(|failure| json!({ "error": failure.to_string() }));
        println!("{answer}");
    }
    Ok(())
}
