//! What kubectl and the API server say about objects and tokens although etcd is healthy.

use super::Message;

/// An object that cannot be decoded. It also replaces a protobuf error that an API server printed.
pub const UNDECODABLE: Message = Message {
    id: "object-undecodable",
    text: "no kind \"…\" is registered for version",
    variants: &[
        "illegal base64 data at input",
        "couldn't get version/kind",
        "request to convert CR from an invalid group/version",
        "StorageError: corrupt object",
        "object not decodable",
        "provided data does not appear to be a protobuf message",
        "Error from server: unexpected EOF",
        "Error from server: invalid character",
        "Error from server: json:",
        "Error from server: quantities must match",
        "Error from server: unable to parse quantity",
        "Error from server: Object 'Kind' is missing",
        "Error from server: converting",
        "error calling MarshalJSON for type …FieldsV1",
        "failed to read one or more … from the storage",
    ],
    cause: "The API server cannot decode one stored object, so every list request that includes this object fails. Either the stored bytes have changed, or the object's API version is no longer served. etcd itself may be healthy.",
    advice: "Leave etcd running, and do not restore. Take a backup now, and run `etcdsnap kube check` on it. The command identifies the object and prints instructions for repairing or deleting it.",
    commands: &["etcdsnap kube check BACKUP"],
};

pub const OBJECTS: &[Message] = &[
    Message {
        id: "object-encrypted",
        text: "no matching prefix found",
        variants: &[
            "unable to transform key",
            "no matching key was found for the provided",
            "identity transformer tried to read encrypted data",
            "data from the storage is not transformable",
            "invalid padding on input",
            "invalid PKCS7 data",
            "failed to decrypt DEK",
            "Internal error occurred: cipher: message authentication failed",
            "output array was not large enough for encryption",
        ],
        cause: "The API server is missing the key required to decrypt an object. A key was removed too early, the API servers have different encryption configurations, or a backup was restored without its encryption keys.",
        advice: "Leave etcd running, and do not delete anything. Take a backup now, and run `etcdsnap kube check` on it to list the objects that an encryption configuration cannot decrypt. Add the old key to the configuration of every API server.",
        commands: &["etcdsnap kube check BACKUP --encryption-config FILE"],
    },
    UNDECODABLE,
    Message {
        id: "token-signature",
        text: "invalid bearer token, invalid signature",
        variants: &["invalid bearer token, …error in cryptographic primitive"],
        cause: "The API server cannot verify a service account token, because another key signed it. After a restore, this means that the control plane was set up with a new `sa.key`. That key is not stored in etcd, so the data in etcd is not at fault.",
        advice: "Leave etcd running, and do not restore again. Put the old cluster's `sa.key` and `sa.pub` on every control plane node, and restart the API servers and controller managers. If the old key is lost, recreate the Pods, and the Secrets with tokens that the command lists.",
        commands: &[
            "etcdsnap kube get BACKUP secrets -A --field-selector type=kubernetes.io/service-account-token",
        ],
    },
];
