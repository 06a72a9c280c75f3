//! The addresses of a cluster, and the credentials for it.

use std::path::PathBuf;

use pyo3::prelude::*;
use quorate_client::{Client, ClientBuilder};

use crate::failure::Failure;

/// The attributes of `quorate.Site`.
#[derive(FromPyObject)]
pub struct Site {
    endpoints: Vec<String>,
    ca_file: Option<PathBuf>,
    certificate_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
    token: Option<String>,
    token_file: Option<PathBuf>,
}

impl Site {
    pub fn builder(self) -> Result<ClientBuilder, Failure> {
        let invalid = |message: &str| Failure::Invalid(message.to_owned());
        let mut builder = Client::builder().endpoints(self.endpoints);
        if let Some(file) = self.ca_file {
            builder = builder.ca_file(file);
        }
        match (self.certificate_file, self.key_file) {
            (Some(certificate), Some(key)) => builder = builder.certificate_files(certificate, key),
            (None, None) => {}
            _ => return Err(invalid("certificate_file and key_file need each other")),
        }
        match (self.token, self.token_file) {
            (Some(token), None) => Ok(builder.token(token)),
            (None, Some(file)) => Ok(builder.token_file(file)),
            (None, None) => Ok(builder),
            _ => Err(invalid("give either token or token_file")),
        }
    }
}
