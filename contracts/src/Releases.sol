// SPDX-License-Identifier: MIT
pragma solidity ^0.8.30;

/// @title Announces the code bundles that workflow creators want operators to install
/// @notice A creator announces a bundle's digest. Agents poll the announcements of the creators that they accept, and
/// download each bundle, which starts their operator's review delay. An announcement starts nothing: the digest in
/// a workflow's definition decides which code an execution runs.
/// @dev Permissionless, immutable and without an owner. An account changes only its own announcements. Every input is
/// bounded, so `announcementsOf` always fits in one call.
contract Releases {
    /// @param digest The SHA-256 of the bundle.
    /// @param size The bundle's size in bytes.
    /// @param announcedAt The timestamp of the block that contains the announcement.
    /// @param project A label that groups the releases of one project.
    /// @param mirrors URLs from which the bundle can be downloaded.
    struct Announcement {
        bytes32 digest;
        uint32 size;
        uint64 announcedAt;
        string project;
        string[] mirrors;
    }

    /// @notice The maximum number of announcements of one creator. Withdrawn announcements do not count.
    uint256 public constant MAX_ANNOUNCEMENTS = 64;
    /// @notice The maximum length of a project's name.
    uint256 public constant MAX_PROJECT_BYTES = 64;
    /// @notice The maximum number of mirrors of one announcement.
    uint256 public constant MAX_MIRRORS = 4;
    /// @notice The maximum length of a mirror's URL.
    uint256 public constant MAX_MIRROR_BYTES = 256;

    /// @notice A hash over all changes to a creator's announcements. Pollers compare it to skip an unchanged list.
    /// @dev A counter could have the same value on two sides of a reorg.
    mapping(address creator => bytes32) public revisionOf;

    mapping(address creator => bytes32[]) private _digests;
    mapping(address creator => mapping(bytes32 digest => Announcement)) private _announcements;

    /// @notice Emitted when a creator announces a release.
    event ReleaseAnnounced(address indexed creator, bytes32 indexed digest, string project, uint32 size);
    /// @notice Emitted when the mirrors of a release are set, including on announcement.
    event MirrorsSet(address indexed creator, bytes32 indexed digest, string[] mirrors);
    /// @notice Emitted when a creator withdraws an announcement.
    event ReleaseWithdrawn(address indexed creator, bytes32 indexed digest);

    /// @notice The caller has already announced this digest. Use `setMirrors` to change its mirrors.
    error AlreadyAnnounced(bytes32 digest);
    /// @notice The caller has not announced this digest, or has withdrawn it.
    error NotAnnounced(bytes32 digest);
    /// @notice The caller has the maximum number of announcements. Withdraw one first.
    error TooManyAnnouncements(uint256 maximum);
    /// @notice The digest or the size is zero.
    error EmptyRelease();
    /// @notice There are too many mirrors.
    error TooManyMirrors(uint256 maximum, uint256 actual);
    /// @notice A project name or mirror URL is empty, too long, or not printable ASCII without spaces.
    error TextMalformed(uint256 maximumBytes);

    /// @notice Announces a release of the caller.
    /// Requirements: the digest and the size are not zero (EmptyRelease); the digest is new (AlreadyAnnounced); the
    /// limits hold (TooManyAnnouncements, TooManyMirrors, TextMalformed).
    function announce(string calldata project, bytes32 digest, uint32 size, string[] calldata mirrors) external {
        if (digest == 0 || size == 0) revert EmptyRelease();
        Announcement storage stored = _announcements[msg.sender][digest];
        if (stored.size != 0) revert AlreadyAnnounced(digest);
        if (_digests[msg.sender].length == MAX_ANNOUNCEMENTS) revert TooManyAnnouncements(MAX_ANNOUNCEMENTS);
        _checkText(bytes(project), MAX_PROJECT_BYTES);
        _digests[msg.sender].push(digest);
        stored.digest = digest;
        stored.size = size;
        stored.announcedAt = uint64(block.timestamp);
        stored.project = project;
        emit ReleaseAnnounced(msg.sender, digest, project, size);
        _setMirrors(stored, mirrors);
    }

    /// @notice Replaces the mirrors of one of the caller's announcements. The timestamp stays, because the digest
    /// already fixes the content.
    /// Requirements: the digest is announced (NotAnnounced); the limits hold (TooManyMirrors, TextMalformed).
    function setMirrors(bytes32 digest, string[] calldata mirrors) external {
        _setMirrors(_announced(digest), mirrors);
    }

    /// @notice Withdraws one of the caller's announcements, so that agents can remove the release. Announcing it again
    /// restarts the operators' delays.
    /// Requirements: the digest is announced (NotAnnounced).
    function withdraw(bytes32 digest) external {
        _announced(digest);
        delete _announcements[msg.sender][digest];
        bytes32[] storage digests = _digests[msg.sender];
        uint256 index = 0;
        while (digests[index] != digest) ++index;
        for (; index + 1 < digests.length; ++index) {
            digests[index] = digests[index + 1];
        }
        digests.pop();
        _advanceRevision();
        emit ReleaseWithdrawn(msg.sender, digest);
    }

    /// @notice Returns a creator's announcements, oldest first, and the value of `revisionOf` that belongs to them.
    function announcementsOf(address creator)
        external
        view
        returns (bytes32 revision, Announcement[] memory announcements)
    {
        bytes32[] storage digests = _digests[creator];
        announcements = new Announcement[](digests.length);
        for (uint256 index = 0; index < announcements.length; ++index) {
            announcements[index] = _announcements[creator][digests[index]];
        }
        revision = revisionOf[creator];
    }

    function _setMirrors(Announcement storage stored, string[] calldata mirrors) private {
        if (mirrors.length > MAX_MIRRORS) revert TooManyMirrors(MAX_MIRRORS, mirrors.length);
        delete stored.mirrors;
        for (uint256 index = 0; index < mirrors.length; ++index) {
            _checkText(bytes(mirrors[index]), MAX_MIRROR_BYTES);
            stored.mirrors.push(mirrors[index]);
        }
        _advanceRevision();
        emit MirrorsSet(msg.sender, stored.digest, mirrors);
    }

    function _advanceRevision() private {
        revisionOf[msg.sender] = keccak256(abi.encode(revisionOf[msg.sender], block.timestamp, msg.data));
    }

    function _announced(bytes32 digest) private view returns (Announcement storage stored) {
        stored = _announcements[msg.sender][digest];
        if (stored.size == 0) revert NotAnnounced(digest);
    }

    /// @dev Operators read these texts in terminals and logs, so control characters and look-alikes are rejected.
    function _checkText(bytes calldata text, uint256 maximumBytes) private pure {
        if (text.length == 0 || text.length > maximumBytes) revert TextMalformed(maximumBytes);
        for (uint256 index = 0; index < text.length; ++index) {
            if (text[index] < 0x21 || text[index] > 0x7e) revert TextMalformed(maximumBytes);
        }
    }
}
