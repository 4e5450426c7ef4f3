//! Why a certificate cannot be read or issued. No message quotes its input, which may contain a key.

/// Why a certificate cannot be read or issued.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("no certificate found: expected PEM, starting with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    #[error("the certificate is damaged or incomplete")]
    Damaged,
    #[error("a revocation list is damaged or not supported: it must be of version 2, complete and direct")]
    RevocationList,
    #[error("no private key found: expected PEM, starting with a line such as -----BEGIN PRIVATE KEY-----")]
    NoKey,
    #[error("the key has a passphrase: remove it with `openssl pkey -in FILE -out NEW`")]
    EncryptedKey,
    #[error("the key is not supported: use RSA with 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519")]
    UnsupportedKey,
    #[error("the key does not belong to the first certificate: the node's certificate must come before its issuers")]
    KeyMismatch,
    #[error("expected a fingerprint as `muster tls status` shows it: sha256: and 64 hexadecimal digits")]
    Fingerprint,
    #[error("cannot issue a certificate: {0}")]
    Issue(#[from] rcgen::Error),
    #[error("TLS cannot use the certificate: {0}")]
    Unusable(#[from] rustls::Error),
}
