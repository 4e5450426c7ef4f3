//! Images in a registry, by the OCI distribution specification.

mod login;
mod session;

use base::ErrorCode;
use oci_client::{Reference, manifest};
use reqwest::StatusCode;

pub use self::login::IDENTITY_TOKEN_USER;
use self::session::{Attempt, Session};
use crate::compression::Budget;
use crate::error::{Result, invalid};
use crate::import::{Built, from_layers};
use crate::job::Job;
use crate::limits::REGISTRY_RETRY_MAX;
use crate::oci::{self, Descriptor, Document, Manifest};
use crate::scratch::{Scratch, Section, check_size};
use crate::store::Store;

const MANIFEST_TYPES: [&str; 4] = [
    manifest::OCI_IMAGE_INDEX_MEDIA_TYPE,
    manifest::OCI_IMAGE_MEDIA_TYPE,
    manifest::IMAGE_MANIFEST_LIST_MEDIA_TYPE,
    manifest::IMAGE_MANIFEST_MEDIA_TYPE,
];

/// The repository that a reference means, such as `docker.io/library/nginx`.
///
/// # Errors
/// If it is not a reference.
pub fn repository_of(reference: &str) -> Result<String> {
    parse(reference).map(|reference| format!("{}/{}", reference.registry(), reference.repository()))
}

fn parse(reference: &str) -> Result<Reference> {
    reference
        .parse()
        .map_err(|error| invalid(format!("{error}; write [REGISTRY/]NAME[:TAG][@sha256:DIGEST], in lower case")))
}

/// An image whose manifest was read.
pub struct Remote<'a> {
    session: Session<'a>,
    manifest: Manifest,
    digest: String,
}

impl<'a> Remote<'a> {
    /// Looks an image up, with a user name and password if given. A registry that cannot be reached by HTTPS is asked in plain
    /// HTTP if it is on loopback, or with `insecure`.
    ///
    /// # Errors
    /// The registry's refusal, or that it has no image for this architecture.
    pub fn find(reference: &str, login: Option<(String, String)>, insecure: bool, job: &'a Job) -> Result<Remote<'a>> {
        let reference = parse(reference)?;
        job.begin(format!("asking {}", reference.registry()), None);
        let session = Session::open(reference.clone(), login, insecure, job)?;
        let (document, digest) = session.document(&reference)?;
        let manifest = document.manifest(|entry| {
            oci::split_digest(&entry.digest)?;
            Ok(session.document(&reference.clone_with_digest(entry.digest.clone()))?.0)
        })?;
        Ok(Remote { session, manifest, digest })
    }

    /// What the reference points to at present.
    #[must_use]
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Downloads and converts it.
    ///
    /// # Errors
    /// The registry's, what is wrong with the image, or a full disk.
    pub fn pull(&self, store: &Store) -> Result<Built> {
        let Manifest { config, layers } = &self.manifest;
        let total = layers.iter().fold(0u64, |sum, layer| sum.saturating_add(layer.size));
        check_size(total)?;
        oci::check_document(config.size, "configuration")?;
        let config = self.session.blob(store, config, "the configuration")?;
        let download =
            |(index, layer)| self.session.blob(store, layer, &format!("layer {} of {}", index + 1, layers.len()));
        from_layers(store, &config, layers.iter().enumerate().map(download), Budget::for_input(total), self.session.job)
    }
}

impl Session<'_> {
    /// An index or a manifest, with its digest.
    fn document(&self, reference: &Reference) -> Result<(Document, String)> {
        let path = format!("manifests/{}", reference.digest().or(reference.tag()).unwrap_or("latest"));
        self.retry(REGISTRY_RETRY_MAX, || {
            let response = self.get(&path, Some(("accept", &MANIFEST_TYPES.join(", "))))?;
            let claimed = response.headers().get("docker-content-digest").cloned();
            let claimed = claimed.as_ref().and_then(|digest| digest.to_str().ok()).filter(|digest| !digest.is_empty());
            let json = self.body(response)?;
            let digest = oci::digest_of(&json, reference.digest().or(claimed))?;
            Ok((oci::parse(&json, "manifest")?, digest))
        })
    }

    fn blob(&self, store: &Store, blob: &Descriptor, what: &str) -> Result<Section> {
        oci::split_digest(&blob.digest)?;
        self.job.begin(format!("downloading {what}"), Some(blob.size));
        let mut file = store.scratch()?;
        file.check_room(blob.size)?;
        while file.bytes < blob.size {
            let before = file.bytes;
            // Progress starts the time for retries again, so a large layer can break off many times.
            self.retry(REGISTRY_RETRY_MAX, || match self.download_rest(&mut file, blob) {
                Err(failure) if failure.is_transient() && file.bytes > before => Ok(()),
                outcome => outcome,
            })?;
        }
        let data = file.since(0);
        self.job.begin(format!("checking {what}"), Some(blob.size));
        oci::verify(&data, &blob.digest, self.job)?;
        Ok(data)
    }

    fn download_rest(&self, file: &mut Scratch, blob: &Descriptor) -> Attempt<()> {
        let range = format!("bytes={}-", file.bytes);
        // By digest alone: other addresses that a manifest names for a layer are not visited.
        let mut response =
            self.get(&format!("blobs/{}", blob.digest), (file.bytes > 0).then_some(("range", &range)))?;
        // A registry may ignore the range, and send everything again.
        let mut offset = if response.status() == StatusCode::PARTIAL_CONTENT { file.bytes } else { 0 };
        while let Some(chunk) =
            self.wait(response.url().clone(), response.chunk())?.map_err(|error| self.broke_off(&error))?
        {
            let new = chunk.get((file.bytes - offset) as usize..).unwrap_or_default();
            offset += chunk.len() as u64;
            if offset > blob.size {
                return Err(oci::mismatch(&blob.digest).into());
            }
            file.append(new)?;
            self.job.advance(new.len() as u64)?;
        }
        if file.bytes < blob.size {
            return Err(self.failed(ErrorCode::Unreachable, "sent only a part of a layer").into());
        }
        Ok(())
    }
}
