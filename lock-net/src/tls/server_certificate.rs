/// The certificate that a server has presented, from which a protocol derives its channel binding.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerCertificate {
    /// The encoded certificate.
    pub der: Vec<u8>,
    /// The object identifier of the algorithm that signed the certificate, in dotted form.
    pub signature_algorithm: String,
}
