//! The ciphers of encryption at rest, in kube-apiserver's formats: nonce first, then the encrypted value.

use aes_gcm::{
    AesGcm,
    aead::{Aead, KeyInit, Nonce, Payload, consts::U12},
    aes::{Aes128, Aes192, Aes256},
};
use cbc::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit, block_padding::Pkcs7};
use crypto_secretbox::{
    XSalsa20Poly1305,
    aead::{Aead as _, KeyInit as _},
};
use rand::Rng;

/// Encrypts values with one key.
pub(super) trait Cipher: Send + Sync {
    /// `place` is the key in the store.
    fn encrypt(&self, value: &[u8], place: &[u8]) -> Vec<u8>;

    /// `None` if the value is damaged, of another key, or of another place.
    fn decrypt(&self, encrypted: &[u8], place: &[u8]) -> Option<Vec<u8>>;
}

/// AES-GCM with 16, 24 or 32 bytes; `None` for another length. Binds values to their place.
pub(super) fn aes_gcm(secret: &[u8]) -> Option<Box<dyn Cipher>> {
    fn with<C: KeyInit + Aead + Send + Sync + 'static>(secret: &[u8]) -> Option<Box<dyn Cipher>> {
        Some(Box::new(Gcm(C::new_from_slice(secret).ok()?)))
    }
    match secret.len() {
        16 => with::<AesGcm<Aes128, U12>>(secret),
        24 => with::<AesGcm<Aes192, U12>>(secret),
        _ => with::<AesGcm<Aes256, U12>>(secret),
    }
}

/// NaCl's secretbox with 32 bytes; `None` for another length.
pub(super) fn secretbox(secret: &[u8]) -> Option<Box<dyn Cipher>> {
    Some(Box::new(Secretbox(XSalsa20Poly1305::new_from_slice(secret).ok()?)))
}

/// AES-CBC with PKCS #7 padding, and 16, 24 or 32 bytes; `None` for another length.
pub(super) fn aes_cbc(secret: &[u8]) -> Option<Box<dyn Cipher>> {
    matches!(secret.len(), 16 | 24 | 32).then(|| Box::new(AesCbc(secret.to_vec())) as Box<dyn Cipher>)
}

struct Gcm<C>(C);

impl<C: Aead + Send + Sync> Cipher for Gcm<C> {
    fn encrypt(&self, value: &[u8], place: &[u8]) -> Vec<u8> {
        let mut nonce = Nonce::<C>::default();
        rand::rng().fill_bytes(&mut nonce);
        let encrypted = self.0.encrypt(&nonce, Payload { msg: value, aad: place });
        [nonce.as_slice(), &encrypted.expect("a stored value is smaller than 64 GiB")].concat()
    }

    fn decrypt(&self, encrypted: &[u8], place: &[u8]) -> Option<Vec<u8>> {
        let (nonce, encrypted) = encrypted.split_at_checked(Nonce::<C>::default().len())?;
        self.0.decrypt(nonce.try_into().ok()?, Payload { msg: encrypted, aad: place }).ok()
    }
}

const SECRETBOX_NONCE_BYTES: usize = 24;

struct Secretbox(XSalsa20Poly1305);

impl Cipher for Secretbox {
    fn encrypt(&self, value: &[u8], _place: &[u8]) -> Vec<u8> {
        let nonce: [u8; SECRETBOX_NONCE_BYTES] = rand::random();
        let encrypted = self.0.encrypt(&nonce.into(), value).expect("only associated data makes secretbox fail");
        [nonce.as_slice(), &encrypted].concat()
    }

    fn decrypt(&self, encrypted: &[u8], _place: &[u8]) -> Option<Vec<u8>> {
        let (nonce, encrypted) = encrypted.split_first_chunk::<SECRETBOX_NONCE_BYTES>()?;
        self.0.decrypt(nonce.into(), encrypted).ok()
    }
}

/// Bytes of a block of AES.
const BLOCK: usize = 16;

struct AesCbc(Vec<u8>);

impl Cipher for AesCbc {
    fn encrypt(&self, value: &[u8], _place: &[u8]) -> Vec<u8> {
        fn with<C: KeyIvInit + BlockModeEncrypt>(secret: &[u8], iv: &[u8], value: &[u8]) -> Option<Vec<u8>> {
            Some(C::new_from_slices(secret, iv).ok()?.encrypt_padded_vec::<Pkcs7>(value))
        }
        let mut iv = [0; BLOCK];
        rand::rng().fill_bytes(&mut iv);
        let encrypted = match self.0.len() {
            16 => with::<cbc::Encryptor<Aes128>>(&self.0, &iv, value),
            24 => with::<cbc::Encryptor<Aes192>>(&self.0, &iv, value),
            _ => with::<cbc::Encryptor<Aes256>>(&self.0, &iv, value),
        };
        [iv.as_slice(), &encrypted.expect("the length of the secret was checked")].concat()
    }

    fn decrypt(&self, encrypted: &[u8], _place: &[u8]) -> Option<Vec<u8>> {
        fn with<C: KeyIvInit + BlockModeDecrypt>(secret: &[u8], iv: &[u8], encrypted: &[u8]) -> Option<Vec<u8>> {
            C::new_from_slices(secret, iv).ok()?.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
        }
        let (iv, encrypted) = encrypted.split_at_checked(BLOCK)?;
        match self.0.len() {
            16 => with::<cbc::Decryptor<Aes128>>(&self.0, iv, encrypted),
            24 => with::<cbc::Decryptor<Aes192>>(&self.0, iv, encrypted),
            _ => with::<cbc::Decryptor<Aes256>>(&self.0, iv, encrypted),
        }
    }
}

#[cfg(test)]
mod tests {
    use base64::{Engine, prelude::BASE64_STANDARD};

    use super::*;

    const SECRET: &[u8] = b"0123456789abcdef0123456789abcdef";
    const PLACE: &[u8] = b"/registry/secrets/default/s";
    const VALUE: &[u8] = b"k8s\0 a secret";

    /// Made with OpenSSL and libsodium, in the layout of kube-apiserver.
    #[test]
    fn values_of_other_implementations_are_decrypted() {
        for (name, cipher, encrypted) in [
            ("cbc 128", aes_cbc(&SECRET[..16]), "QUFBQUFBQUFBQUFBQUFBQWpOLOa7uwAFgX+FR7yqQ2A="),
            ("cbc 256", aes_cbc(SECRET), "QUFBQUFBQUFBQUFBQUFBQbl7h4TirsFUDm2rPUgzJSc="),
            ("gcm 128", aes_gcm(&SECRET[..16]), "QkJCQkJCQkJCQkJC2svjPt+HrHOHPbfvQYp94jvKq5Ok4EIh5tsDb+c="),
            ("gcm 256", aes_gcm(SECRET), "QkJCQkJCQkJCQkJCPH44XoifyEgkOAb/pm1xAp7DFYQfE4/pCkZT8+Y="),
            (
                "secretbox",
                secretbox(SECRET),
                "Q0NDQ0NDQ0NDQ0NDQ0NDQ0NDQ0NDQ0NDIoKvOikavhRgjsFi6xwTvCsFwVbnF+TesZjtA2E=",
            ),
        ] {
            let (cipher, encrypted) = (cipher.unwrap(), BASE64_STANDARD.decode(encrypted).unwrap());
            assert_eq!(cipher.decrypt(&encrypted, PLACE).as_deref(), Some(VALUE), "{name}");
            let own = cipher.encrypt(VALUE, PLACE);
            assert_eq!(own.len(), encrypted.len(), "{name}");
            assert_ne!(own, cipher.encrypt(VALUE, PLACE), "{name}: each value has a nonce of its own");
            assert_eq!(cipher.decrypt(&own, PLACE).as_deref(), Some(VALUE), "{name}");
            assert_eq!(cipher.decrypt(&own[..8], PLACE), None, "{name}");
        }
    }

    #[test]
    fn aes_gcm_refuses_values_that_were_moved_to_another_key() {
        let cipher = aes_gcm(SECRET).unwrap();
        assert_eq!(cipher.decrypt(&cipher.encrypt(VALUE, PLACE), b"/registry/secrets/default/other"), None);
    }

    #[test]
    fn secrets_have_the_lengths_of_their_cipher() {
        for length in [0, 15, 31, 33] {
            let secret = vec![7; length];
            assert!(aes_cbc(&secret).is_none() && aes_gcm(&secret).is_none() && secretbox(&secret).is_none());
        }
        assert!(aes_gcm(&SECRET[..24]).is_some() && secretbox(&SECRET[..24]).is_none());
    }
}
